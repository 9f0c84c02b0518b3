    # The names of corpora and rulesets come from the cluster.
    local names
    if names=$("${1/#\~/$HOME}" __complete "${COMP_WORDS[@]:1:COMP_CWORD-1}" "$2" 2>/dev/null); then
        compopt +o default +o bashdefault 2>/dev/null
        read -r -d '' -a COMPREPLY <<<"$names"
        return 0
    fi
