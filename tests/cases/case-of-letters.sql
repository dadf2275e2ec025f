-- initcap maps one character to one, as upper and lower do.
SELECT initcap('ALİ ßeta ǆem ﬁn'), initcap('one TWO-three 4x_y'), initcap(''), initcap(NULL), initcap('ab '::char(4)) || '|';
