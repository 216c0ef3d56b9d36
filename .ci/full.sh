# Part of .ci/run: the steps that a release must pass beyond the gate. They start real processes, and so take long and
# run in real time. Their seeds are fixed: new ones belong in the search.

# These three lanes run side by side, because their processes spend much of the time waiting.
full_first=(processes upgrades)
full_second=(browser jcs clients drivers transfer bytes workflow advisories)
full_third=(packages chart systemd queues modules gosec)
# These follow one at a time, because they measure memory or rely on timing.
full_foreground=(faults failover restarts soak large capacity valkey tier)
# These get only idle time, so they must download nothing: under load a connection would time out.
full_background=(heavy cross)

# The packages and tests that have steps of their own, here or in the search.
own_packages='^lateral/(test/(dashboard|interop|clients|drivers|valkey|transfer|released)|benchmarks/.*|packaging)$'
own_tests='^(TestMutants.*|TestSoak|TestOneOrder|TestQueues.*|TestJobQueues|TestMemoryOfAJoin|TestMemoryCap|TestBeyondMemory|TestValkeyCluster|TestPlannedFailovers.*|TestLarge(BacklogOfSidekiq|ResultsOfBullMQ|String))$'

# All other tests that the gate has skipped, in whole or in part: a new test needs no entry here.
step_processes() {
  local skipped
  real_processes
  seeded
  skipped=$(results "${gate[@]}" | awk -v own="$own_packages" '$1 == "skip" && $2 !~ own { sub(/\/.*/, "", $3); print $2, $3 }')
  listed "$skipped" -p 3 -skip "$own_tests" ./test/acceptance ./test/exact
}

# The unit tests that call lab.Heavy.
step_heavy() {
  seeded
  LATERAL_EXHAUSTIVE=1 listed "$(git grep --untracked -p 'lab\.Heavy(' -- '*_test.go' ':!test' ':!benchmarks' | as_tests)" -p 1
}

step_browser() { real_processes; gotest ./test/dashboard; }

# Every generation of JCS.
step_jcs() { real_processes; gotest ./test/interop; }

# These tests of benchmarks/redis judge the product. The others show that the benchmarks run, which is left to the search.
bytes_tests='TestBytesOf.*'
capacity_tests='TestCapacity|Test(Small)?FullCache|TestPeaks|TestHitRates|TestLargeCommands|TestUpgradeOfFullHosts'
judging_benchmarks="$bytes_tests|$capacity_tests|TestFailover(OfSlowHosts|OfStarts)?"

# No answered write is lost when a host dies, is slow or restarts.
step_failover() { real_processes; named benchmarks/redis TestFailover{,OfSlowHosts,OfStarts}; }

# Redis clients, with their own test suites, and redis_exporter under Prometheus.
step_clients() { real_processes; LATERAL_EXHAUSTIVE=1 gotest ./test/clients; }

# The cache, session and lock drivers of frameworks.
step_drivers() { real_processes; LATERAL_EXHAUSTIVE=1 gotest ./test/drivers; }

# Clients race through one fault after the other. Beside other work its hosts would be slow, and their status would say so.
step_faults() { real_processes; named test/acceptance TestOneOrder; }

step_queues() {
  local status=0
  real_processes
  named test/exact TestQueues TestMemoryOfAJoin || status=1
  named test/acceptance TestJobQueues TestQueuesThroughUpgrade TestQueuesThroughBlips TestQueuesOfClientsThatRetry TestQueuesReturnLargeResults TestQueuesAreClearedOnFullHosts || status=1
  return $status
}

# Keys of a gigabyte, on default hosts, and five gigabytes through small ones. It needs 16 GB of memory and 12 GB of disk.
step_large() {
  real_processes
  LATERAL_EXHAUSTIVE=1 named test/acceptance TestLargeBacklogOfSidekiq TestLargeResultsOfBullMQ TestLargeString TestMemoryCap
}

# What each write costs on the link and on disk, beside Valkey.
step_bytes() { real_processes; gotest ./benchmarks/redis -run "^($bytes_tests)\$"; }

# Keys per resident byte beside Valkey, the peaks of a full host, its large commands, and its hit rates.
step_capacity() { real_processes; gotest ./benchmarks/redis -run "^($capacity_tests)\$"; }

step_valkey() { real_processes; gotest ./test/valkey; }

# Ten times the memory of a host on a Valkey Cluster, and twenty planned failovers of a Cluster and under Sentinel.
step_tier() {
  local status=0
  real_processes
  named test/acceptance TestBeyondMemory || status=1
  named internal/db/backing TestValkeyCluster TestPlannedFailoversUnderSentinel TestPlannedFailoversOfACluster || status=1
  return $status
}

# Data goes from Redis and Valkey to Lateral and back.
step_transfer() { real_processes; gotest ./test/transfer; }

step_packages() { real_processes; gotest ./packaging -skip '^(TestSystemd|TestConnectionsUnderSystemd|TestUpgradeUnderApplications|TestUnit|TestChart.*|TestRelease)$'; }

# What needs Helm: the chart's lint, the schemas of Kubernetes and compose, the pods as processes, and the files of a release.
step_chart() {
  local values tests
  export PATH=$tools/helm/bin:$PATH
  for values in packaging/testdata/values/*.yaml; do
    helm lint --strict --kube-version 1.30.0 --values "$values" contrib/helm/lateral
  done
  (unoptimized k8s.io/... sigs.k8s.io/...
    cd packaging/schema && gotest ./...)
  real_processes
  # Step packages skips every TestChart*, so this step must run them all. It reads their names from the source,
  # and leaves out only TestChartTakesReleasedValues, which runs below with LATERAL_EXHAUSTIVE set.
  mapfile -t tests < <(grep -ohP '^func \K(?!TestChartTakesReleasedValues\()TestChart\w*' packaging/*_test.go)
  named packaging "${tests[@]}" TestRelease
  LATERAL_EXHAUSTIVE=1 named packaging TestChartTakesReleasedValues
}

# It also upgrades the package of an older release, which only an exhaustive run builds.
step_systemd() { real_processes; LATERAL_EXHAUSTIVE=1 named packaging TestSystemd TestUnit; }

# Clients stay connected through restarts and upgrades under systemd.
step_restarts() { real_processes; named packaging TestConnectionsUnderSystemd TestUpgradeUnderApplications; }

# An upgrade, and four minutes of tasks and faults under applications.
step_soak() { real_processes; named test/soak TestSoak -seed 4; }

# The tests of step released, with the releases and variants that the gate leaves out.
step_upgrades() {
  real_processes
  go_tool apidiff
  LATERAL_EXHAUSTIVE=1 gotest -parallel 4 ./test/released
  none "skipped" "$(results upgrades | grep ^skip)"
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
    ./secret ./web ./internal/redis/... ./internal/transfer/{backup,restore} ./internal/app/node ./internal/cluster/mesh/... ./internal/regions/{fetch,lease,repair,jcs/link} ./internal/db/replication/... ./internal/ops/history ./internal/cluster/netconn ./internal/cluster/rawsock ./internal/cluster/discovery ./beacon ./internal/cluster/jcs/... ./javaser ./internal/storage/remote ./internal/storage/changelog ./internal/cluster/converge ./internal/storage/collection ./internal/regions/exact/consensus ./internal/regions/exact ./internal/base/textenc ./ccf ./cmd/lateral ./internal/app/cli/... ./internal/app/service ./internal/ops/inspect ./internal/app/ccffiles .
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

step_cross() { GOGC=400 go run .ci/typecheck.go darwin/arm64 windows/amd64 linux/arm64; }
