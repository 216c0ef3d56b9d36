# Part of .ci/run: the Go toolchain, and the installation of everything else.

# use_toolchain makes all steps use the Go release of .ci/versions, with the same flags: compiling
# is most of the work, and each set of flags compiles every dependency again.
use_toolchain() {
  local root
  root=$(GOTOOLCHAIN=$toolchain go env GOROOT) || return
  GOFLAGS="$(go env GOFLAGS) -trimpath -gcflags=all=-dwarf=false '-toolexec=env GOGC=400'"
  unset GOROOT LATERAL_FULL LATERAL_EXHAUSTIVE LATERAL_REQUIRE LATERAL_MUTANT
  export PATH=$root/bin:$PATH GOTOOLCHAIN=local GOFLAGS CGO_ENABLED=0 GORACE=atexit_sleep_ms=0
  export MAVEN_OPTS="${MAVEN_OPTS:-} -XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
  unoptimized github.com/valkey-io/valkey-go/... # by far the largest dependency
}

# unoptimized PATTERN... halves the time to compile packages whose speed does not matter.
unoptimized() { for pattern; do GOFLAGS+=" '-gcflags=$pattern=-N -l -dwarf=false'"; done; }

# go_tool NAME installs a Go program of .ci/versions as .ci/.tools/bin/NAME.
go_tool() { GOBIN=$tools/bin go install -ldflags='-s -w' "${!1}"; }

# npm_install DIR PACKAGE... installs packages below .ci/.tools.
npm_install() { npm install --no-audit --no-fund --silent --ignore-scripts --prefix "$tools/$1" "${@:2}"; }

# pip_install DIR PACKAGE... does so for Python.
pip_install() { python3 -m pip install --quiet --disable-pip-version-check --root-user-action=ignore --target "$tools/$1" "${@:2}"; }

as_root() { if [ "$(id -u)" = 0 ]; then "$@"; else sudo "$@"; fi; }

# need PROGRAM PACKAGE notes a Debian package as missing unless its program is in PATH.
need() { command -v "$1" >/dev/null || missing+=("$2"); }

# need_packages PACKAGE... does so for packages without a program.
need_packages() {
  local name
  for name; do
    [ "$(dpkg-query -W -f '${db:Status-Status}' "$name" 2>/dev/null)" = installed ] || missing+=("$name")
  done
}

step_install() {
  missing=()
  need git git; need gcc build-essential; need ip iproute2; need nft nftables; need unshare util-linux
  need redis-server redis-server; need redis-cli redis-tools
  need javac default-jdk-headless; need mvn maven; need node nodejs; need npm npm
  if [ $all_tools = yes ]; then need_for_long_steps; fi
  if [ ${#missing[@]} -gt 0 ]; then
    as_root apt-get update -q >/dev/null
    as_root env DEBIAN_FRONTEND=noninteractive apt-get install -yq --no-install-recommends "${missing[@]}" >/dev/null
  fi
  install_server redis7
  if [ $all_tools = yes ]; then
    unpack_network_tools
    npm_install npm "$axe"
    install_queues
    install_helm
    step_servers
  fi
}

need_for_long_steps() {
  need iptables iptables; need netstat net-tools; need tcpdump tcpdump; need sysctl procps; need mkfs.ext4 e2fsprogs
  need promtool prometheus; need chromium chromium; need tclsh tcl; need prometheus-redis-exporter prometheus-redis-exporter
  need systemd-analyze systemd; need dbus-daemon dbus; need rpm rpm; need buildah buildah; need xz xz-utils
  need mandoc mandoc; need zsh zsh; need fish fish; need shellcheck shellcheck; need haproxy haproxy; need openssl openssl
  need qemu-aarch64 qemu-user
  need_packages mariadb-server-core mariadb-client postgresql pgbouncer
  python3 -m pip --version >/dev/null 2>&1 || missing+=(python3-pip)
  need_packages python3-redis python3-flask-session libredis-perl
  need_packages php-{cli,redis,nrk-predis} php-illuminate-{bus,cache,events,queue,redis,session} php-symfony-{cache,http-foundation,lock,rate-limiter,semaphore}
  need_packages php-symfony-{event-dispatcher,messenger,redis-messenger}
  need_packages ruby-{sidekiq,actioncable,rack-attack,redis-actionpack,redis-namespace,railties} puma
  need_packages wordpress wordpress-theme-twentytwentythree php-mysql
}

# These tools check the remedies that doctor prints. They are unpacked, not installed:
# some would start and reconfigure this machine's network.
unpack_network_tools() {
  local deb dir=$tools/nettools
  mkdir -p "$dir/debs/partial"
  download() { as_root apt-get install -yqq --no-install-recommends --download-only -o Dir::Cache::archives="$dir/debs" network-manager firewalld ufw ifupdown >/dev/null; }
  download 2>/dev/null || { as_root apt-get update -q >/dev/null && download; }
  for deb in "$dir"/debs/*.deb; do [ ! -e "$deb" ] || dpkg -x "$deb" "$dir"; done
}

install_queues() {
  local python=("$celery" "$rq" "$huey" "$dramatiq" "$faststream" "$taskiq" "$taskiq_redis" "$redis_py") dir=$tools/queues
  local node=("$bullmq" "$ioredis" "$bull" "$bee_queue" "$socket_io" "$socket_io_client" "$socket_io_streams")
  local packages="${python[*]} $arq $arq_redis_py ${node[*]}"
  [ "$(cat "$dir/installed" 2>/dev/null)" != "$packages" ] || return 0
  rm -rf "$dir"
  pip_install queues/py "${python[@]}"
  pip_install queues/arq "$arq" "$arq_redis_py" # it needs an older redis-py than the others have
  npm_install queues/node "${node[@]}"
  echo "$packages" >"$dir/installed"
}

install_helm() {
  local dir=$tools/helm
  [ "$(cat "$dir/installed" 2>/dev/null)" != "$helm" ] || return 0
  rm -rf "$dir"
  conda_install "$dir" "kubernetes-helm=${helm#*@v}"
  echo "$helm" >"$dir/installed"
}

# conda_install DIR PACKAGE installs a package of conda-forge.
conda_install() {
  command -v micromamba >/dev/null || { echo "$2 comes from conda-forge: install micromamba"; return 1; }
  micromamba create -q -y -p "$1" --override-channels -c conda-forge "$2" >/dev/null
}

step_servers() {
  local name
  for name in "${!server_@}"; do install_server "${name#server_}"; done
}

# install_server NAME installs server_NAME of .ci/versions below .ci/.tools/servers.
install_server() {
  local package=server_$1 dir=$tools/servers/$1
  [ "$(cat "$dir/installed" 2>/dev/null)" != "${!package}" ] || return 0
  rm -rf "$dir"
  conda_install "$dir" "${!package}"
  echo "${!package}" >"$dir/installed"
}

# Valkey's test suite, from Debian's source package. apt reads it from the machine's own Debian mirror, but keeps
# separate lists, so that the machine never sees packages of another Debian release.
step_sources() {
  local mirror dir=$tools/valkey-source apt=$logs/apt
  [ "$(cat "$dir/installed" 2>/dev/null)" != "$valkey_sha256" ] || return 0
  debian_mirror() { apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p; }
  [ -n "$(debian_mirror)" ] || as_root apt-get update -q >/dev/null
  mirror=$(debian_mirror)
  [ -n "$mirror" ] || { echo "apt has no Debian mirror, from which Valkey's suite comes"; return 1; }

  rm -rf "$dir" "$apt"
  mkdir -p "$apt"/{lists/partial,parts}
  echo "deb-src [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $valkey_debian main" >"$apt/sources.list"
  local options=(-qq -o Dir::Etc::sourcelist="$apt/sources.list" -o Dir::Etc::sourceparts="$apt/parts" -o Dir::State::lists="$apt/lists" -o Dir::Cache="$apt")
  apt-get "${options[@]}" update --error-on=any
  env -C "$apt" apt-get "${options[@]}" source --download-only valkey
  if ! sha256sum --check --status <<<"$valkey_sha256  $apt/$valkey_archive"; then
    echo "Debian $valkey_debian does not have $valkey_archive with the checksum in .ci/versions. It has:"
    (cd "$apt" && sha256sum valkey_*.orig.tar.*)
    echo "Update .ci/versions, and then test/valkey/testdata/differences.txt."
    return 1
  fi
  mkdir "$dir"
  tar -xf "$apt/$valkey_archive" -C "$dir" --strip-components=1 --no-same-owner
  rm -rf "$apt"
  echo "$valkey_sha256" >"$dir/installed"
}

# The only step that needs more than package registries, so it runs on request. Without it, the
# tests that need a checkout are skipped.
step_checkouts() {
  local name repository dir
  for name in "${!checkout_@}"; do
    repository=${!name%@*}
    dir=${LATERAL_CHECKOUTS:-$tools/checkouts}/${repository#*/}
    git init -q "$dir"
    # The tests take a directory for a whole checkout.
    git -C "$dir" fetch -q --depth 1 "https://github.com/$repository" "${!name#*@}" || { rm -rf "$dir"; return 1; }
    git -C "$dir" checkout -q FETCH_HEAD
  done
}
