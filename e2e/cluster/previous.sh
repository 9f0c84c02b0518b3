#!/usr/bin/env bash
# The charts and the image of the commit before this one, for tests of upgrades. Before: of the 200 newest commits in history that have
# charts, the newest whose image was kept; when none was, the newest, whose programs are then built. DRAGNET_E2E_FROM names another one, such as
# a release.
#
#   previous.sh FOLDER TARGET    puts `charts/` and `image.tar` into FOLDER and prints the image's name. TARGET is the folder that
#                                cargo builds this checkout in; what it has compiled is used again, and its programs stay.
#   previous.sh --build TARGET   only makes that image, with what the machine has to spare; several at once make one
#   previous.sh --keep PROGRAMS  makes an image of the programs in that folder and remembers it as this commit's, so that the next commit
#                                need not build it; not if anything differs from the commit
#
# Ends with 3 when there is no such commit.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
root=$(cd "$here/../.." && pwd)
. "$here/paths.sh"
cd "$root"
images=$cache/images kept=4
ours=(orchestrator scan-worker kv-server dragnet operator statsd-filter)
mkdir -p "$images"

is_clean() { [[ -z $(git status --porcelain) ]]; }
has_charts() { git cat-file -e "$1:charts/dragnet/Chart.yaml" 2>/dev/null; }

previous_commit() {
    local commit first=
    if [[ -n ${DRAGNET_E2E_FROM:-} ]]; then git rev-parse --verify "$DRAGNET_E2E_FROM^{commit}"; return; fi
    for commit in $(git rev-list --max-count=200 --skip=1 HEAD); do
        has_charts "$commit" || continue
        [[ -n $first ]] || first=$commit
        if [[ -e $images/$commit.tar ]]; then echo "$commit"; return; fi
    done
    [[ -n $first ]] || return 1
    echo "$first"
}

# Nothing that programs are made from has changed since a commit: those of this checkout are its own as well.
has_our_programs() { # COMMIT
    git diff --quiet "$1" -- . ':(exclude)*.md' ':(exclude)docs' ':(exclude)e2e' ':(exclude)charts' ':(exclude)bench' \
        ':(exclude)*/tests/*' ':(exclude)*/tests.rs' ':(exclude)xtask' ':(exclude)tools' ':(exclude)fuzz' ':(exclude).ci' ':(exclude)Makefile'
}

# Under its name only when it is whole.
image() { # PROGRAMS COMMIT
    "$here/image.sh" dragnet "$1" "dragnet.test/dragnet:$2" "$images/$2.new" >/dev/null
    mv "$images/$2.new" "$images/$2.tar"
}

# The files of a commit at a place that stays the same: cargo knows a crate by its place, and compiles what has changed there since the
# last time. The index is its own, so that the repository learns nothing of it.
check_out() { # COMMIT FOLDER
    mkdir -p "$2/tree" # git asks for it from the first call on
    local -x GIT_DIR GIT_INDEX_FILE=$2/index GIT_WORK_TREE=$2/tree
    GIT_DIR=$(git rev-parse --absolute-git-dir)
    rm -f "$2/index.lock" # of a run that was interrupted
    git read-tree --reset -u "$1"
    git checkout-index --all --force
}

# What was built of RocksDB here fits the tree in this folder.
has_our_rocksdb() { cmp -s <(grep -A 1 '"librocksdb-sys"' Cargo.lock) <(grep -A 1 '"librocksdb-sys"' "$root/Cargo.lock"); }

# The programs of a commit, with what was compiled here: foreign crates are the same. They go to a folder of their own, because others run
# those of this checkout meanwhile.
build() { # COMMIT TARGET
    local place=$cache/previous
    if has_our_programs "$1"; then image "$2/release" "$1"; return; fi
    check_out "$1" "$place"
    # Cargo takes crates of two checkouts for the same if name, version and place in the workspace are, and others use those of this one
    # meanwhile. The lock file names versions of ours, so it cannot be insisted on.
    sed -i '/^\[workspace.package\]/,/^$/ s/^version = "\(.*\)"/version = "\1-before"/' "$place/tree/Cargo.toml"
    (
        cd "$place/tree"
        has_our_rocksdb || unset ROCKSDB_LIB_DIR ROCKSDB_STATIC
        CARGO_BUILD_BUILD_DIR=$2 CARGO_TARGET_DIR=$place/target nice -n 19 cargo build --quiet --release --workspace --bins
    ) >&2
    image "$place/target/release" "$1"
}

# One at a time: who comes later finds it made.
image_of() { # COMMIT TARGET
    exec 8>"$cache/previous.lock"
    flock 8
    [[ -e $images/$1.tar ]] || build "$1" "$2"
    exec 8>&-
}

if [[ ${1:-} == --keep ]]; then
    is_clean || exit 0
    commit=$(git rev-parse HEAD)
    # Older than the commit, they may not be its own.
    for program in "${ours[@]}"; do (($(stat -c %Y "$2/$program") >= $(git log -1 --format=%ct))) || exit 0; done
    [[ -e $images/$commit.tar ]] || image "$2" "$commit"
    find "$images" -name '*.tar' -printf '%T@ %p\n' | sort -rn | tail -n "+$((kept + 1))" | cut -d' ' -f2- | xargs -r rm -f
    exit 0
fi
if [[ ${1:-} == --build && $# == 2 ]]; then
    commit=$(previous_commit) || exit 3
    image_of "$commit" "$2"
    exit 0
fi
[[ $# == 2 ]] || { sed -n '2,/^set/ { /^#/ s/^# \{0,1\}//p }' "$0"; exit 64; }
commit=$(previous_commit) || exit 3
image_of "$commit" "$2"
cp "$images/$commit.tar" "$1/image.tar"
git archive "$commit" charts | tar -x -C "$1"
tar -xOf "$1/image.tar" manifest.json | sed 's/.*"RepoTags":\["\([^"]*\)".*/\1/'
