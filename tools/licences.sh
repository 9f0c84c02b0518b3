#!/usr/bin/env bash
# Converts the output of tools/components.sh to licence notices: a list of the components, and then each licence text
# once, below the components that use it.
#
#   tools/components.sh dragnet | tools/licences.sh
set -euo pipefail
cd "$(dirname "${BASH_SOURCE[0]}")/.."

awk -F '|' '
    function contents(path,    line, text, status) {
        while ((status = (getline line <path)) > 0) text = text line "\n"
        if (status < 0) print "licences: failed to read " path >"/dev/stderr"
        close(path)
        return text
    }
    {
        component = $2 ($3 == "" ? "" : "-" $3)
        print component ($4 == "" ? "" : ", " $4)
        for (field = 5; field <= NF; field++) {
            text = contents($field)
            if (text == "") continue
            if (!(text in users)) texts[++count] = text
            users[text] = users[text] component "\n"
        }
    }
    END {
        while (length(rule) < 100) rule = rule "="
        for (number = 1; number <= count; number++) printf "\n%s\n%s%s\n\n%s", rule, users[texts[number]], rule, texts[number]
    }
'
