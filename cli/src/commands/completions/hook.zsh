    # The names of corpora and rulesets come from the cluster.
    local names
    if names=$(${(Q)words[1]} __complete "${(@Q)words[2,CURRENT-1]}" "$PREFIX" 2>/dev/null); then
        compadd -- ${(f)names}
        return
    fi
