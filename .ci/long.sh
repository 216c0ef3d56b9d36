# Part of .ci/run: the steps of the release check, and the nightly steps. Most start real processes and run in real time,
# so they run one at a time. No step depends on another. Their seeds are fixed: new seeds belong in the search.

# The steps that guard data.
release=(faults failover packages restarts transfer sql essentials arm64)
nightly=(processes acceptance exact queues applications large tier soak systemd chart clients newest drivers valkey jcs browser
  benchmarks mutants exploration heavy modules workflow gosec advisories cross)

# The directories whose packages a step tests; a final $ excludes subdirectories. Step processes tests all the remaining packages.
declare -A directories=(
  [faults]=test/faults
  [failover]=benchmarks/failover
  [packages]='packaging$'
  [restarts]=test/systemd/restarts
  [transfer]=test/transfer
  [arm64]=test/arm64
  [acceptance]=test/acceptance
  [exact]=test/exact
  [queues]=test/clients/queues
  [applications]=test/clients/applications
  [tier]='internal/db/backing internal/storage/remote/masters test/tier'
  [sql]=test/sqlservers
  [soak]=test/soak
  [systemd]='test/systemd$'
  [chart]=test/containers
  [clients]='test/clients$'
  [drivers]=test/clients/drivers
  [valkey]=test/valkey
  [jcs]=test/interop
  [browser]=test/dashboard
  [benchmarks]='benchmarks/redis benchmarks/jcs'
  [mutants]=internal/testutil/sim
)

# packages_of STEP prints the packages that a step tests.
packages_of() {
  if [ "$1" = processes ]; then packages_outside ${directories[*]} test/released; else packages_in ${directories[$1]}; fi
}

# test_packages FLAG... runs all tests of the current step's packages, with real processes.
# A step that has no function step_NAME does only this.
test_packages() {
  local packages
  packages=$(packages_of "$step") || { echo "step $step has no packages"; return 1; }
  real_processes
  seeded
  gotest -p 1 $packages "$@"
}

# The tests of nightly steps that a release must not fail: real JCS nodes, faults of Open-Xchange's cluster, and power failures.
step_essentials() {
  real_processes
  seeded
  must_pass "$(marked release .)" -p 1
}

# The arm64 build under an emulator: the store and the files, and then a cluster with an amd64 host.
step_arm64() {
  seeded
  export QEMU_CPU=neoverse-n1 # a common server processor, which is emulated faster than the default
  go_tool gotestsum # before GOARCH is set
  GOARCH=arm64 LAB_EMULATOR=qemu-aarch64 gotest -exec qemu-aarch64 \
    ./internal/storage/{store,collection,changelog,journal,persist,snapshots,disk} ./internal/transfer/rdb
  test_packages
  passed ./test/arm64 TestMixedCluster
}

step_clients() { LATERAL_EXHAUSTIVE=1 test_packages; }
step_drivers() { LATERAL_EXHAUSTIVE=1 test_packages; }
step_systemd() { LATERAL_EXHAUSTIVE=1 test_packages; }
step_benchmarks() { tags=ci,otter test_packages; }
step_soak() { test_packages -seed 4; }

# The failover tests with the newest release of each client, in place of the pinned release.
step_newest() { real_processes; gotest ./test/clients -newest; }

# The exploration of elections and leases, with more events than in the gate.
step_exploration() { gotest ./internal/db/replication/view -deep; }

step_mutants() {
  test_packages
  none "skipped" "$(results mutants | grep '^skip.*Mutant')"
}

# Keys of a gigabyte. This step needs 16 GB of memory and 12 GB of disk space.
step_large() { real_processes; LATERAL_EXHAUSTIVE=1 must_pass "$(marked large .)"; }

# The tests that call lab.Heavy, unless their own step is already exhaustive.
step_heavy() {
  seeded
  LATERAL_EXHAUSTIVE=1 listed "$(git grep --untracked -p 'lab\.Heavy(' -- '*_test.go' ':(glob,exclude)test/clients/*.go' | as_tests)" -p 1
}

# The chart's lint, the schemas of Kubernetes and Compose, the image, and the pods as processes.
step_chart() {
  local values
  export PATH=$tools/helm/bin:$PATH
  for values in packaging/testdata/values/*.yaml; do
    helm lint --strict --kube-version 1.30.0 --values "$values" contrib/helm/lateral
  done
  (unoptimized k8s.io/... sigs.k8s.io/...
    cd packaging/schema && gotest ./...)
  LATERAL_EXHAUSTIVE=1 test_packages
}

# The other modules: clients, an example, and the test of the schemas. And the file that needs otter.
step_modules() {
  local file
  unoptimized modernc.org/... k8s.io/... sigs.k8s.io/...
  for file in $(git ls-files '*/go.mod'); do
    go -C "${file%/*}" vet ./...
    go -C "${file%/*}" mod tidy -diff
  done
  (cd examples/readcache && gotest ./...)
  go vet -tags ci,otter ./benchmarks/jcs
}

# actionlint also has shellcheck read the scripts in it.
step_workflow() {
  go_tool actionlint
  "$tools/bin/actionlint" .github/workflows/*.yml
  shellcheck packaging/release.sh .ci/exec-race
}

# The packages that read untrusted input.
step_gosec() {
  # Excluded: conversions of numbers (G115; limits are tested), paths and programs from the operator (G304, G204), jitter by math/rand (G404),
  # SHA-1 as the name of a script (G401, G505), TLS that VerifyConnection checks (G402), a nonce that is random (G407).
  (unoptimized github.com/... google.golang.org/... cloud.google.com/... go.opentelemetry.io/...
    go_tool gosec)
  # Without GOSECGOVERSION it runs "go list" for each statement.
  GOSECGOVERSION=$toolchain GOGC=400 "$tools/bin/gosec" -quiet -severity medium -confidence medium -exclude=G115,G204,G304,G401,G402,G404,G407,G505 \
    ./internal/cluster/secret ./internal/app/web ./internal/redis/... ./internal/transfer/{backup,restore} ./internal/app/node ./internal/cluster/mesh/... ./internal/regions/{fetch,lease,repair,jcs/link} ./internal/db/replication/... ./internal/ops/history ./internal/cluster/netconn ./internal/cluster/rawsock ./internal/cluster/discovery ./internal/cluster/beacon ./internal/cluster/jcs/... ./internal/base/javaser ./internal/storage/remote ./internal/storage/changelog ./internal/cluster/converge ./internal/storage/collection ./internal/db/sqlwitness ./internal/transfer/rdb ./internal/base/ccf ./cmd/lateral ./internal/app/cli/... ./internal/app/service ./internal/ops/inspect ./internal/app/ccffiles .
}

# Known vulnerabilities, and retracted versions, of what the packages are built from.
step_advisories() {
  local reports retracted vulndb=https://vuln.go.dev
  if ! curl -fsS --max-time 20 -o /dev/null "$vulndb/index/db.json" 2>/dev/null; then
    reports=$(cd / && go mod download -json golang.org/x/vulndb@latest | sed -n 's/.*"Dir": "\(.*\)".*/\1/p') # the same reports, by the module proxy
    rm -rf "$tools/vulndb"
    go run .ci/vulndb.go "$reports" "$tools/vulndb"
    vulndb="file://$tools/vulndb"
  fi
  GOGC=400 go run "$govulncheck" -db "$vulndb" ./...
  retracted=$(go list -m -u -f '{{if .Retracted}}{{.Path}} {{.Version}}: {{.Retracted}}{{end}}' $(go list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}}{{end}}{{end}}' ./... | sort -u))
  none "retracted" "$retracted"
}

# The product on other platforms, and on macOS also the quick tests.
step_cross() {
  GOGC=400 go run .ci/typecheck.go windows/amd64
  GOGC=400 go run .ci/typecheck.go -test darwin/arm64 linux/arm64
}
