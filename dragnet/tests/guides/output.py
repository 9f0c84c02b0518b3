"""Compares a command's output with what a guide shows, ignoring the parts that differ between runs."""

import os
import pwd
import re


def account_name() -> str:
    """Returns the name that Dragnet gives this process's account. Like Dragnet, it ignores `$USER`."""
    try:
        return pwd.getpwuid(os.geteuid()).pw_name
    except KeyError:
        return f"number {os.geteuid()}"


def user_pattern(account: str) -> str:
    """Returns a pattern for an account in Dragnet's output.

    An account such as `ci_user` is not a valid user name, so it also appears as `ci-user-3f2a9c81d07e`.
    """
    label = re.sub(r"[^a-z0-9]+", lambda gap: "." if gap[0].startswith(".") else "-", account.lower()).strip(".-")
    return rf"\b(?:{re.escape(label)}-[0-9a-f]{{12}}|{re.escape(account)})\b"


USER = user_pattern(account_name())
NUMBER = r"\d+(?:\.\d+)?"
VARIABLE = {
    "time": r"\b20\d\d-\d\d-\d\d(?:[ T]\d\d:\d\d(?::\d\d(?:\.\d+)?)?Z?)?|\b\d\d:\d\d:\d\d\b|\b1\d{9}(?:\d{3})?\b",
    "duration": rf"(?:(?<=\[) )?\b(?:\d+ (?:h|min) )?{NUMBER} ?(?:ns|µs|ms|s|min)\b",
    "rate": r"\b[\d,]+(?:\.\d+)? (?:[KMG]i)?(?:B|files)/s",
    "port": r"(?<=127\.0\.0\.1:)\d+",
    "version": r"\b\d+\.\d+\.\d+(?![.\d])(?<!127\.0\.0)",
    "user": rf"\b(?:you|root)\b|{USER}",
    # Hexadecimal IDs, and tokens. A SHA-256 is the same in every run, so it is compared.
    "id": r"\b(?=[0-9a-f]*\d)[0-9a-f]{7,40}\b|(?<![\w-])(?=[\w-]*[A-Z])(?=[\w-]*\d)[\w-]{40,}",
}
PART = re.compile("|".join([r"(?P<omitted>\.\.\.)", *(f"(?P<{kind}>{text})" for kind, text in VARIABLE.items())]))
ANY_ID = r"([\w-]{7,})"


def compare(shown: list[str], output: str, *, unordered: bool = False) -> dict[str, str] | None:
    """Returns the real ID for each ID that the guide shows, or `None` if the output differs."""
    expected = normalize(shown)
    actual = normalize(output.splitlines())
    if not unordered:
        return match(expected, actual)
    ids: dict[str, str] = {}
    for line in expected:
        if line == "...":
            continue
        for candidate in actual:
            found = match([line], [candidate])
            if found is not None:
                ids |= found
                actual.remove(candidate)
                break
        else:
            return None
    return ids if "..." in expected or not actual else None


def normalize(lines: list[str]) -> list[str]:
    """Drops empty lines and the padding of columns, whose width depends on the variable parts."""
    return [" ".join(line.split()) for line in lines if line.strip()]


def match(expected: list[str], actual: list[str]) -> dict[str, str] | None:
    pattern = ""
    ids = []
    for line in expected:
        if line == "...":
            pattern += r"(?:.*\n)*?"
            continue
        end = 0
        for part in PART.finditer(line):
            pattern += re.escape(line[end : part.start()])
            end = part.end()
            if part.lastgroup == "omitted":
                pattern += ".*?"
            elif part.lastgroup == "id":
                pattern += ANY_ID
                ids.append(part[0])
            else:
                pattern += f"(?:{VARIABLE[str(part.lastgroup)]})"
        pattern += re.escape(line[end:]) + r"\n"
    found = re.fullmatch(pattern, "".join(line + "\n" for line in actual))
    return dict(zip(ids, found.groups(), strict=True)) if found else None


def with_real_ids(command: str, ids: dict[str, str]) -> str:
    """Replaces each ID that earlier output showed, or a prefix of one, with this run's."""

    def replace(word: re.Match[str]) -> str:
        for shown, real in ids.items():
            if shown == word[0]:
                return real
            if shown.startswith(word[0]):
                return real[: len(word[0])]
        return word[0]

    return re.sub(VARIABLE["id"], replace, command)
