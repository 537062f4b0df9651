"""Asks a program for its subcommands, flags, choices, settings and environment variables."""

import re
import subprocess
from collections.abc import Iterator
from pathlib import Path


def names(program: Path, source: Path) -> set[tuple[str, str]]:
    tools = product_code(source, "quorate") + product_code(source, "bucket")
    # The help omits hidden flags. The completions have them, but not their hidden aliases.
    completions = re.findall(r'(\w+)\)\n +opts="(.*)"', output(program, "generate", "completions", "bash"))
    hidden = {name.replace("__subcmd", ""): re.findall(r"(?<!\S)-\S+", words) for name, words in completions}
    aliases = [("-" if short else "--") + name for short, name in re.findall(r"""\b(short_)?alias = ["']([\w-]+)""", tools)]
    found = set(subcommand(program, [], hidden, aliases))

    for setting in re.findall(r"^(?:# )?([\w-]+) (?:=|is not set)", output(program, "serve", "--print-config"), re.M):
        found.add(("settings", setting))
        variable = "QUORATE_" + setting.upper().replace("-", "_")
        # The program names the variable as the source of a value, or in its refusal.
        if variable in output(program, "serve", "--print-config", **{variable: "?"}):
            found.add(("variables", variable))
    for flag in re.findall(r"^ +--([\w-]+)", output(program, "sidecar", "--help"), re.M):
        # The sidecar names the variable when it refuses this value, which only a password can have.
        variable = "QUORATE_SIDECAR_" + flag.upper().replace("-", "_")
        given = {"QUORATE_SIDECAR_CLUSTER": "node:1", variable: "~\x01"}
        if variable in output(program, "sidecar", "--check", **given) or flag == "pass":
            found.add(("variables", variable))
    return found | {("variables", name) for name in re.findall(r'"((?:QUORATE|REDISCLI|AWS)_[A-Z_]+|NO_COLOR)"', tools)}


def subcommand(program: Path, words: list[str], hidden: dict[str, list[str]], aliases: list[str]) -> Iterator[tuple[str, str]]:
    group = " ".join(["quorate", *words])
    page = output(program, *words, "--help")
    flags = list(hidden.get(re.sub("[ -]", "__", group), []))
    flags += [alias for alias in aliases if "unexpected argument" not in output(program, *words, alias, "--help")]
    for entry in re.split(r"\n(?= {2}-\w| {6}--\w)", page)[1:]:
        forms = re.findall(r"(?<!\S)-[\w-]+", re.split(r" [ <\[]|\n", entry.strip())[0])
        choices = re.findall(r"^ +- ([\w-]+)", entry, re.M)
        choices += "".join(re.findall(r"\[possible\s+values:([^]]*)", entry)).replace(",", " ").split()
        flags += [*forms, *(f"{forms[-1]}={choice}" for choice in choices)]
    yield from ((group, flag) for flag in flags)
    # The program lists its subcommands under several headings, and a subcommand lists its own under one.
    listed = page.partition("\nCommands:\n")[2].partition("\n\n")[0] if words else page
    for name in re.findall(r"^  (\w[\w-]*)", listed, re.M):
        yield group, name
        if name != "help":
            yield from subcommand(program, [*words, name], hidden, aliases)


def output(program: Path, *words: str, **variables: str) -> str:
    return subprocess.run([program, *words], env=variables, input="", stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True).stdout


def product_code(source: Path, crate: str) -> str:
    """Returns the source of a crate without its tests."""
    files = (path for path in source.glob(f"crates/{crate}/src/**/*.rs") if "tests" not in str(path.relative_to(source)))
    return "".join(path.read_text().partition("mod tests {")[0] for path in files)
