"""tantivy in `bench/run search`: `peer.py PASSAGES COUNT FOLDER STOP_WORD...`.

The program prints a line when it is ready. Each request is a JSON list of a method of `Peer` and its arguments, and gets a line of JSON.
"""

import itertools
import json
import sys
import threading
import time
from pathlib import Path
from typing import Any

import tantivy
from tantivy import Filter, Occur, Query

# One million passages fit, so the index has one segment.
WRITER_BYTES = 2_000_000_000
# Queries see a write only after its commit.
COMMIT_SECONDS = 0.1


class Peer:
    def __init__(self, passages: str, count: str, folder: str, *stop_words: str) -> None:
        with open(passages) as file:
            self.lines = list(itertools.islice(file, int(count)))
        builder = tantivy.SchemaBuilder()
        builder.add_unsigned_field("key", indexed=True)
        builder.add_text_field("text", tokenizer_name="english")
        builder.add_text_field("tag", fast=True, tokenizer_name="raw", index_option="basic")
        builder.add_unsigned_field("number", fast=True)
        self.schema, self.folder = builder.build(), Path(folder)
        analyzer = tantivy.TextAnalyzerBuilder(tantivy.Tokenizer.simple()).filter(Filter.lowercase())
        self.analyzer = analyzer.filter(Filter.custom_stopword(list(stop_words))).filter(Filter.stemmer("english")).build()
        self.index = tantivy.Index(self.schema, folder)
        self.index.register_tokenizer("english", self.analyzer)
        self.index.config_reader("manual")
        self.written_count = 0

    def build(self) -> tuple[float, int]:
        """Returns the processor seconds without those of this thread, which runs Python, and the bytes of the files."""
        before = time.process_time() - time.thread_time()
        writer = self.index.writer(WRITER_BYTES, 1)
        for key, line in enumerate(self.lines):
            writer.add_document(document(key, line))
        writer.commit()
        writer.wait_merging_threads()
        seconds = time.process_time() - time.thread_time() - before
        self.index.reload()
        self.writer = self.index.writer(num_threads=1)
        return seconds, sum(path.stat().st_size for path in self.folder.iterdir())

    def matches(self, queries: list[str]) -> int:
        return sum(self.index.searcher().search(self.parsed(it)).count for it in queries)

    def turn(self, queries: list[str], sort_field: str, seconds: float, write_rate: int) -> float:
        """Repeats the queries, and returns the processor milliseconds for each."""
        parsed, asked_count, stop = [self.parsed(it) for it in queries], 0, threading.Event()
        writer = threading.Thread(target=self.write, args=(write_rate, stop))
        before, deadline = time.process_time(), time.monotonic() + seconds
        writer.start()
        while not asked_count or time.monotonic() < deadline:
            for query in parsed:
                self.index.searcher().search(query, 10, count=True, order_by_field=sort_field or None, order=tantivy.Order.Asc)
            asked_count += len(parsed)
        stop.set()
        writer.join()
        return 1000 * (time.process_time() - before) / asked_count

    def write(self, rate: int, stop: threading.Event) -> None:
        """Gives one document after the other the content of another."""
        due = time.monotonic()
        while rate and not stop.is_set():
            for _ in range(round(rate * COMMIT_SECONDS)):
                self.written_count += 1
                # A prime step spreads the writes over the index.
                key = self.written_count * 7919 % len(self.lines)
                self.writer.delete_documents_by_term("key", key)
                self.writer.add_document(document(key, self.lines[self.written_count % len(self.lines)]))
            self.writer.commit()
            self.index.reload()
            due += COMMIT_SECONDS
            stop.wait(due - time.monotonic())

    def parsed(self, query: str) -> Any:
        """Translates those forms of FT.SEARCH that the benchmark uses."""
        if query == "*":
            return Query.all_query()
        if query.startswith("@tag:"):
            return Query.term_query(self.schema, "tag", query.removeprefix("@tag:").strip("{}"), "basic")
        if "|" in query:
            return Query.boolean_query([(Occur.Should, self.parsed(word)) for word in query.split("|")])
        if query.startswith('"'):
            return Query.phrase_query(self.schema, "text", self.analyzer.analyze(query))
        if query.startswith("%"):
            return Query.fuzzy_term_query(self.schema, "text", query.strip("%"), transposition_cost_one=False)
        if query.endswith("*"):
            return Query.regex_query(self.schema, "text", query.replace("*", ".*"))
        return Query.term_query(self.schema, "text", self.analyzer.analyze(query)[0], "freq")


def document(key: int, line: str) -> Any:
    tag, number, text = line.rstrip().split("\t")
    made = tantivy.Document()
    made.add_unsigned("key", key)
    made.add_text("text", text)
    made.add_text("tag", tag)
    made.add_unsigned("number", int(number))
    return made


def main() -> None:
    peer = Peer(*sys.argv[1:])
    print("ready", flush=True)
    for line in sys.stdin:
        method, *arguments = json.loads(line)
        print(json.dumps(getattr(peer, method)(*arguments)), flush=True)


if __name__ == "__main__":
    main()
