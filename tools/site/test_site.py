"""Tests the navigation, and the conversion of GitHub's Markdown."""

import unittest

from dialect import convert, map_links
from hooks import navigation


class Site(unittest.TestCase):
    def test_navigation_has_list_items_and_table_rows_but_no_prose(self) -> None:
        index = "[x](x.md)\n## Use\nSee [y](y.md).\n- [A](a.md): text\n\n| Code | [b](b.md), [C](../C.md) |\n"
        group = {"Code": [{"B": "b.md"}, {"C": "repository/C.md"}]}
        assert navigation(index) == [{"Overview": "README.md"}, {"Use": [{"A": "a.md"}, group]}]

    def test_links_in_code_are_not_changed(self) -> None:
        page = "[`a`](a) `[b](b)`\n```\n[c](c)\n```"
        assert map_links(page, str.upper) == "[`a`](A) `[b](b)`\n```\n[c](c)\n```"

    def test_list_items_keep_their_nested_blocks(self) -> None:
        page = "Steps:\n1. One\n\n   ```sh\n   - a\n   ```\n2. Two\n   - b\n\nEnd"
        assert convert(page) == "Steps:\n\n1. One\n\n    ```sh\n    - a\n    ```\n\n2. Two\n    - b\n\nEnd"

    def test_comments_of_tests_and_escapes_of_tables_are_removed(self) -> None:
        assert convert("<!-- test: setup\nx --y\n-->\n| `a\\|b` |") == "| `a|b` |"
