#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
# Writes the files of a release into a new directory: programs, packages, the Helm chart and their checksums.
# Run it in the root of the checkout. The flags are those of go run ./packaging.
set -euo pipefail
if [ $# -lt 2 ]; then
  echo "usage: $0 VERSION DIRECTORY [FLAG...]" >&2
  exit 2
fi
version=$1 out=$2

mkdir "$out" # files of an earlier build would be published too
helm package contrib/helm/lateral --version "$version" --app-version "$version" --destination "$out"
go run ./packaging -version "$version" -out "$out" "${@:3}"
cp contrib/container/Containerfile "$out"

cd "$out"
# The packages of a pre-release have a tilde in their names, which GitHub does not keep.
shopt -s nullglob
for file in *~*; do mv -- "$file" "${file//\~/.}"; done
sums=$(sha256sum -- *)
echo "$sums" >SHA256SUMS
