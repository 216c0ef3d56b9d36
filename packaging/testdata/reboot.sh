# SPDX-License-Identifier: Apache-2.0
# Takes the arguments of boot.sh, and boots twice from the same files.
set -eu
mkdir "$1/layer"
mount -t tmpfs tmpfs "$1/layer"
mount -t proc proc /proc
for boot in first second; do
	unshare --mount --net --pid --uts --ipc --fork --kill-child --propagation private sh testdata/boot.sh "$@"
done
