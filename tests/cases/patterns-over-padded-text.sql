-- The blanks that pad a char(n) count for a regular expression, unless it is the pattern.
create table codes (code char(5));
insert into codes values ('ab');
select code ~ 'ab$', code ~ 'ab   $', code ~* 'AB $', code !~ 'b$', code similar to 'ab', code similar to 'ab *', 'ab' ~ code from codes;
