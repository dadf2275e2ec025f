"""Random texts, vectors and queries in eight languages, as calls of the functions of full-text search."""

import random
from collections.abc import Iterator
from dataclasses import dataclass

WORDS = {
    "english": "the a of and is not or it's to in running runs ran generously general skies dying cats cat category news fat rats "
    "agreed organization organ communism searching searches databases relational conditionally university ponies Caresses",
    "german": "der die und nicht über für Häuser Haus Straße STRASSEN größer aufeinanderfolgenden Kätzchen Ergebnisse läuft "
    "gelaufen Freundlichkeit Bücher Buch schönsten Möglichkeiten Suchmaschinen Änderungen ändern",
    "french": "le la et de à été l'école d'abord qu'il chevaux cheval continuellement élèves mangeaient mangé nationalité "
    "Noël aiguë maîtresse heureusement heureuse recherches cœur ÉTOILES finissions",
    "spanish": "el la de y que más también canciones canción corriendo niños niña rápidamente búsquedas buscándolo "
    "nacionalidades pingüino árboles ÁRBOL comeríamos lógicas trabajadores",
    "italian": "il di che è perché l'acqua dell'anno abbandonato abbandonare città velocemente ragazzi ragazza ricerche "
    "mangiarlo qualità amichevole propagazione parlerebbero PERÒ",
    "portuguese": "o de que não são também informações informação coração corações rapidamente meninas menino "
    "pesquisávamos químicas possibilidades bobagens Órgãos falaríeis",
    "russian": "и в не что её был книги книга книгами бегущий бежать красивейшая ёлки Ёжик поиска поисковые важность "
    "говорившись МОСКВЫ программирование running databases",
    "turkish": "ve bu için çok kitapları kitap kitabı İstanbul ISPARTA ışıklar evlerimizden geliyorum doktoruymuşsunuz "
    "çocuklar ağaçların öğrenciler aramalar gözlüğü",
}
SPECIAL_TOKENS = (
    "42 -7 +3.14 1e10 -1.5E-3 8.4.2 -1.2.3 v2 x86_64 12abc user@example.com a.b@c.org@d.net www.example.com:8080 "
    "https://example.org/a/b?q=1&r=%20 /usr/local/bin ../up ~/notes.txt file.tar.gz <b> </b> <br/> <!--note--> &amp; &#x41; "
    "<script> </script> well-known state-of-the-art top-10 b2-spirit naïve-café e\u0301 数据库 ١٢٣ 😀"
)
SPECIALS = SPECIAL_TOKENS.split()
LONGER_PIECES = "com org ab 12 .. :// <a </a <!-- --> <?x <!D <script <style </script </style &#x .com .de @ab.cd /x e5"
# Runs of these pieces reach the corners of the parser.
PIECES = [
    *"abexdZ0019..--__//@@::~+&;#<>!?='\"\\ \n,éж\u0301\u00a0\u2003語",
    *LONGER_PIECES.split(),
]
QUERY_PIECES = [
    *"ab ''\\\\::*ABD!!&&||(())\"\"--<>,019é\u2003",
    "<->",
    "<2>",
    "<0>",
    " or ",
    "OR",
    "the",
    "cats",
    "16385",
]
VECTOR_PIECES = [*"abc   ''\\:::,,*ABCD0112é", ":1", ",2", ":16383,", ":20000,"]
OPTION_PIECES = [
    *"==,, '\"\\E-07",
    "MaxWords",
    "StartSel=",
    "stopsel=",
    "MinWords=",
    "ShortWord=",
    "HighlightAll=",
    "on",
    "20",
]
LEXEMES = ["a", "ab", "abc", "b", "ba", "c", "d", "é"]

VECTOR = "to_tsvector($1::regconfig, $2::text)"
# Each call has text parameters and one column. Ranks are compared in their binary form.
CALLS = {
    "parse": "SELECT string_agg(tokid || ':' || token, '|') FROM ts_parse('default', $1::text)",
    "to_tsvector": f"SELECT {VECTOR}",
    "to_tsquery": "SELECT to_tsquery($1::regconfig, $2::text)",
    "plainto_tsquery": "SELECT plainto_tsquery($1::regconfig, $2::text)",
    "phraseto_tsquery": "SELECT phraseto_tsquery($1::regconfig, $2::text)",
    "websearch_to_tsquery": "SELECT websearch_to_tsquery($1::regconfig, $2::text)",
    "text_match": f"SELECT {VECTOR} @@ to_tsquery($1::regconfig, $3::text)",
    "text_rank": f"SELECT ts_rank({VECTOR}, to_tsquery($1::regconfig, $3::text), $4::int)",
    "text_rank_cd": f"SELECT ts_rank_cd({VECTOR}, to_tsquery($1::regconfig, $3::text), $4::int)",
    "headline": "SELECT ts_headline($1::regconfig, $2::text, to_tsquery($1::regconfig, $3::text), $4::text)",
    "tsvector": "SELECT $1::text::tsvector",
    "tsquery": "SELECT $1::text::tsquery",
    "match": "SELECT $1::tsvector @@ $2::tsquery",
    "rank": "SELECT ts_rank($4::real[], $1::tsvector, $2::tsquery, $3::int)",
    "rank_cd": "SELECT ts_rank_cd($4::real[], $1::tsvector, $2::tsquery, $3::int)",
    "concat": "SELECT $1::tsvector || $2::tsvector",
    "vector_order": "SELECT $1::tsvector < $2::tsvector",
    "query_order": "SELECT $1::tsquery < $2::tsquery",
    "querytree": "SELECT querytree($1::tsquery)",
    "rewrite": "SELECT ts_rewrite($1::tsquery, $2::tsquery, $3::tsquery)",
}


@dataclass(frozen=True)
class Call:
    """A key of CALLS with its parameters."""

    name: str
    parameters: tuple[str, ...]


class Samples(random.Random):
    """A generator of arguments."""

    def noise(self, pieces: list[str], most: int) -> str:
        return "".join(self.choices(pieces, k=self.randint(0, most)))

    def text(self, words: list[str]) -> str:
        def word() -> str:
            draw = self.random()
            if draw < 0.85:
                return self.choice(words)
            return self.choice(SPECIALS) if draw < 0.97 else self.noise(PIECES, 5)

        separators = [" "] * 12 + [", ", ". ", "-", "\n", " (", ") ", " — "]
        return "".join(word() + self.choice(separators) for _ in range(self.randint(0, self.choice([8, 40, 150]))))

    def query(self, words: list[str], depth: int, marks: bool = True) -> str:
        draw = self.random()
        if depth == 0 or draw < 0.2:
            mark = self.choice([""] * 10 + [":*", ":*", ":A", ":BD", ":*CD"]) if marks else ""
            return "'" + self.choice(words).replace("'", "''") + "'" + mark
        if draw < 0.32:
            return "!" + self.query(words, depth - 1, marks)
        operator = self.choice(["&", "&", "&", "|", "|", "|", "<->", "<->", "<2>", "<0>"])
        both = f"{self.query(words, depth - 1, marks)} {operator} {self.query(words, depth - 1, marks)}"
        return f"({both})" if self.random() < 0.7 else both

    def vector(self, most: int = 7) -> str:
        def position() -> str:
            number = self.choice([self.randint(1, 8)] * 20 + [self.randint(1, 200), self.randint(16380, 16383)])
            return f"{number}{self.choice(['', '', 'A', 'B', 'C'])}"

        def entry(lexeme: str) -> str:
            return (
                lexeme
                if self.random() < 0.08
                else lexeme + ":" + ",".join(position() for _ in range(self.randint(1, 4)))
            )

        return " ".join(map(entry, self.sample(LEXEMES, self.randint(0, most))))

    def headline_options(self) -> str:
        if self.random() < 0.05:
            return self.noise(OPTION_PIECES, 6)
        least = self.randint(1, 10)
        options = [
            (0.8, f"MinWords={least}, MaxWords={least + self.randint(1, 10)}"),
            (0.3, f"ShortWord={self.randint(0, 8)}"),
            (0.5, f"MaxFragments={self.randint(0, 4)}"),
            (0.1, "HighlightAll=true"),
            (0.2, "StartSel=[, StopSel='] ', FragmentDelimiter=\" | \""),
        ]
        return ", ".join(option for chance, option in options if self.random() < chance)

    def calls_on_text(self, language: str) -> Iterator[Call]:
        """The lexemes of a text and of a query, and their match, ranks and headline."""
        words = self.sample(WORDS[language].split(), self.choice([6, 18]))
        text, query = self.text(words), self.query(words + self.sample(SPECIALS, 1), self.randint(0, 3))
        search = " ".join(self.choices([*words, *self.sample(SPECIALS, 2), '"', '"', "or", "-"], k=self.randint(0, 8)))
        yield Call("to_tsvector", (language, text))
        yield Call("to_tsquery", (language, query))
        yield Call(self.choice(["plainto_tsquery", "phraseto_tsquery", "websearch_to_tsquery"]), (language, search))
        yield Call("text_match", (language, text, query))
        for rank in ("text_rank", "text_rank_cd"):
            yield Call(rank, (language, text, query, self.normalization()))
        yield Call("headline", (language, text, query, self.headline_options()))

    def normalization(self) -> str:
        return str(self.choice([0, self.randrange(64)]))

    def calls_on_values(self) -> Iterator[Call]:
        """Malformed input for the parsers, and vectors with weights and without positions."""
        vector, query = self.vector(), self.query(LEXEMES, self.randint(0, 4))
        weights = "{" + ",".join(self.choices(["0", "0.05", "0.3", "0.7", "1", "-1"], k=4)) + "}"
        yield Call("parse", (self.noise(PIECES, 14),))
        yield Call("tsvector", (self.noise(VECTOR_PIECES, 8),))
        yield Call("tsquery", (self.noise(QUERY_PIECES, 6),))
        yield Call(self.choice(["to_tsquery", "websearch_to_tsquery"]), ("english", self.noise(QUERY_PIECES, 9)))
        yield Call("match", (vector, query))
        yield Call("rank", (vector, query, self.normalization(), weights))
        yield Call("rank_cd", (vector, query, self.normalization(), weights))
        yield Call("concat", (vector, self.vector()))
        yield Call("vector_order", (self.vector(2), self.vector(2)))
        yield Call("query_order", (self.query(LEXEMES[3:], 2), self.query(LEXEMES[3:], 2)))
        yield Call("querytree", (query,))
        target, substitute = (self.query(LEXEMES[:3], 1, marks=False) for _ in range(2))
        yield Call(
            "rewrite", (self.query(LEXEMES[:3], 4, marks=False), target, self.choice([substitute, substitute, ""]))
        )


def calls(seed: int, texts: int) -> Iterator[Call]:
    """The calls for a number of texts."""
    samples, languages = Samples(seed), list(WORDS)
    for index in range(texts):
        yield from samples.calls_on_text(languages[index % len(languages)])
        yield from samples.calls_on_values()
