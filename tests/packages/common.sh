# shellcheck shell=bash disable=SC2034 # $binary is for them
# What the tests of packages share. Each is run from the checkout, with a binary as its first argument.
#
# Whoever sources this is run again with mounts, processes, a network and control groups of its own, and with the
# directory $WORK. All of that goes when it ends, so nothing that it installs or starts is left on this machine.
set -euo pipefail
binary=$(realpath "${1:?a binary of talus}")

# Prints each hierarchy of control groups, and where this process is in it.
groups() {
  local kind path
  while IFS=: read -r _ kind path; do
    [[ $kind || ! -d /sys/fs/cgroup/unified ]] || kind=unified
    echo "/sys/fs/cgroup/${kind#name=} $path"
  done </proc/self/cgroup
}

if [[ -z ${WORK:-} || $$ != 1 ]]; then
  if ! unshare --mount --cgroup true 2>/dev/null; then
    echo "skipped for want of root: $0"
    [[ -z ${TALUS_TEST_ALL:-} && ${CI:-} != true ]]
    exit
  fi
  WORK=$(mktemp -d) && export WORK
  mapfile -t own < <(groups | while read -r top path; do echo "$top$path/talus-${WORK##*.}"; done)
  trap 'find "${own[@]}" -depth -type d -delete; rm -rf "$WORK"' EXIT
  mkdir "${own[@]}"
  (
    for group in "${own[@]}"; do
      [[ ! -e $group/cpuset.effective_cpus ]] || cp "$group"/../cpuset.{cpus,mems} "$group"
      echo "$BASHPID" >"$group/cgroup.procs"
    done
    exec unshare --mount --pid --net --uts --ipc --cgroup --fork --kill-child --mount-proc "$0" "$@"
  )
  echo "passed: $0 ${*:2}"
  exit
fi

ip link set lo up
set -E
trap 'echo "failed: ${BASH_SOURCE[0]}:$LINENO: $BASH_COMMAND" >&2' ERR

# Shows the runtimes of containers this network and these control groups alone, and no settings of the kernel to change.
confine() {
  local kind path
  mount -t sysfs sysfs /sys
  if grep -qv '^0::' /proc/self/cgroup; then
    mount -t tmpfs tmpfs /sys/fs/cgroup
    while IFS=: read -r _ kind _; do
      case $kind in
        '') mount --mkdir -t cgroup2 cgroup2 /sys/fs/cgroup/unified ;;
        name=*) mount --mkdir -t cgroup -o "none,$kind" cgroup "/sys/fs/cgroup/${kind#name=}" ;;
        *) mount --mkdir -t cgroup -o "$kind" cgroup "/sys/fs/cgroup/$kind" ;;
      esac
    done </proc/self/cgroup
  else
    mount -t cgroup2 cgroup2 /sys/fs/cgroup
  fi
  for path in /proc/sys/{fs,kernel,vm}; do mount --bind -o ro "$path" "$path"; done
  for path in /run /var/lib /var/log /var/tmp; do mount -t tmpfs tmpfs "$path"; done
  mount --make-rshared /
}

# LOWER: $WORK/root has its files, and keeps what is changed to itself
overlay() {
  mount --mkdir -t tmpfs tmpfs "$WORK/changes"
  mkdir "$WORK"/changes/{upper,work}
  mount --mkdir -t overlay -o "lowerdir=$1,upperdir=$WORK/changes/upper,workdir=$WORK/changes/work" overlay "$WORK/root"
}

# TEXT COMMAND...: fails unless the command prints the text
says() {
  said=$("${@:2}" 2>&1) || true
  [[ $said == *"$1"* ]] || { echo "'${*:2}' does not say '$1', but: $said" >&2 && return 1; }
}

# COMMAND...: repeats it until it succeeds, for three minutes at most
soon() {
  local deadline=$((SECONDS + 180))
  until "$@" &>/dev/null; do
    ((SECONDS < deadline)) || { "$@" && return; return 1; }
    sleep 1
  done
}
