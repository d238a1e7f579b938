#!/bin/bash
# `boot.sh FOLDER NUMBER` boots a container from DEBIAN_ROOT, and prints the process id of its systemd. A line on
# standard input, or the end of the input, kills the container as a power failure would. The script runs in the
# namespaces of the virtual switch: see machines.ts.
#
# The container has its own namespaces and cgroup. Its /proc/sys and /sys are read-only, it has no disk devices, and it
# can neither set the clock nor load kernel modules.
set -eu
export folder=$1 number=$2
export layers=$folder/layers/$number var=$folder/var-$number
cgroups=$(findmnt --noheadings --first-only --types cgroup2 --output TARGET)
cgroup=$cgroups$(sed -n 's/^0:://p' /proc/self/cgroup)/$(basename "$folder")-$number

create_disk() {
  local etc=$layers/upper/etc unit
  mkdir -p "$etc/systemd/system" "$layers"/{work,root,upper/{shared,old}} "$var"/{lib,log/{apt,journal},cache}
  mkdir -m 1777 "$var/tmp"
  cp -a "$DEBIAN_ROOT/var/lib/dpkg" "$var/lib"
  mkdir -p "$var"/{lib/apt/lists,cache/apt/archives}/partial
  echo "node$number.example" >"$etc/hostname"
  sed "/ node$number/s/^[^ ]*/127.0.1.1/" "$folder/hosts" >"$etc/hosts" # as Debian's installer writes it
  touch "$etc"/{resolv.conf,machine-id}
  for unit in systemd-{sysctl,binfmt,modules-load,remount-fs,random-seed,pstore}.service \
    {console-getty,getty-static,getty@tty1,e2scrub_reap}.service proc-sys-fs-binfmt_misc.automount \
    {dev-hugepages,sys-kernel-{debug,tracing,config},sys-fs-fuse-connections}.mount \
    {fstrim,e2scrub_all,apt-daily,apt-daily-upgrade}.timer; do
    ln -s /dev/null "$etc/systemd/system/$unit"
  done
}

# Runs as process 1 of the new namespaces, given the id of a process in the network of the switch.
init() {
  read -r pid _ </proc/self/stat
  ip link add eth0 address "02:00:00:00:00:0$number" type veth peer name "to$pid" netns "/proc/$1/ns/net"
  nsenter --net="/proc/$1/ns/net" ip link set "to$pid" master switch up
  ip address add "10.79.0.$number/24" dev eth0
  ip link set eth0 up
  ip link set lo up

  mount -t overlay overlay -o "lowerdir=$DEBIAN_ROOT,upperdir=$layers/upper,workdir=$layers/work" "$layers/root"
  cd "$layers/root"
  mount --bind "$var" var
  mount --bind "$folder/shared" shared
  mount -t proc proc proc
  mount --bind -o ro proc/sys proc/sys
  mount -t sysfs -o ro sysfs sys
  mount --bind "$2" sys/fs/cgroup
  mount -t tmpfs -o mode=755 dev dev
  cp -a /dev/{null,zero,full,random,urandom,tty} dev
  mkdir dev/{pts,shm}
  mount -t devpts -o newinstance,ptmxmode=666 pts dev/pts
  ln -s pts/ptmx dev/ptmx
  pivot_root . old
  cd /
  hash -r
  umount --lazy /old
  mount --make-rshared /
  echo "pid $pid" # only now, so that no command enters the machine before it has its own root
  exec env -i container=other setpriv \
    --bounding-set -sys_time,-sys_module,-sys_rawio,-sys_boot,-syslog,-audit_control,-audit_read,-wake_alarm \
    /lib/systemd/systemd
}

cut_power() {
  echo 1 >"$cgroup/cgroup.kill"
  while grep -q 'populated 1' "$cgroup/cgroup.events"; do sleep 0.1; done
  find "$cgroup" -depth -type d -delete
}

umask 022
[ -e "$var" ] || create_disk
mkdir "$cgroup"
trap cut_power EXIT
export -f init
(
  echo $BASHPID >"$cgroup/cgroup.procs"
  exec setsid unshare --mount --net --pid --uts --ipc --cgroup --fork bash -ec 'init "$@"' init $$ "$cgroup"
) &
read -r || true
