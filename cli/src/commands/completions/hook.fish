
# The names of corpora and rulesets come from the cluster.
function __fish_dragnet_expects_name
    set -l words (commandline -opc)
    set -l current (commandline -ct)
    set -l program $words[1]
    set -e words[1]
    type -q $program; or return
    set -g __fish_dragnet_names ($program __complete $words "$current" 2>/dev/null); or return
    # fish adds the option's name itself.
    set -g __fish_dragnet_names (string replace -r -- '^.*=' '' $__fish_dragnet_names)
    return 0
end
complete -c dragnet -n __fish_dragnet_expects_name -f -a '$__fish_dragnet_names'
for option in OPTIONS
    complete -c dragnet -n __fish_dragnet_expects_name -l $option -x -a '$__fish_dragnet_names'
end
