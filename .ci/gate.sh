# Part of .ci/run: the steps of the gate. They take a quarter of an hour on a new machine with two
# cores. A check belongs here only if its verdict depends on the commit alone: not on the date, on
# random input or on the machine's speed.

gate_foreground=(build test demo released smoke race)
gate_background=(lint schedules)

# Property tests draw their inputs from this seed. Step exhaustive draws new ones.
seeded() { export RAPID_SEED=1; }

step_build() {
  go build ./...
  go_tool gotestsum
}

# The README's command. It also runs every fuzz target on its corpus.
step_test() {
  seeded
  gotest ./...
}

step_demo() {
  go run ./cmd/lateral demo --redis --once
  go run ./cmd/lateral demo --once
}

# The released builds beside this one.
step_released() {
  real_processes
  go_tool apidiff
  gotest -failfast ./test/released # when the builds cannot talk, each test waits a minute
  none "skipped" "$(results released | grep ^skip)"
}

# Real processes, in tests that wait only for conditions.
step_smoke() {
  local status=0
  real_processes
  seeded
  named test/acceptance TestPage TestInvalidate TestReplicate || status=1
  named internal/resp TestAnswersAsRedisDoes Test{Types,Sketches,Tiers,RemoteTierMerges,ExactTypes,Pipelines,Scenes,Messages,Scripts,Patterns}AsRedis || status=1
  named internal/resp/command TestScenariosAsRedis || status=1
  named internal/resp/script TestProgramsAsRedis TestCasesAsRedis || status=1
  subtests=JCS_3.2.1 named test/interop TestValues TestCommands || status=1
  return $status
}

# Without the packages that have one goroutine, or whose tests need real processes, and without the tests of sizes,
# ages and texts that take longest. Step test runs these without the detector, and step processes with it.
step_race() {
  local packages long=(
    WriteCostsTheLogTheSameAtAnySize ImportMeasuresAsTheRegionDoes ImportOutlastsItsCommand ImportThatDoesNotFitChangesNothing
    RunningHostReturnsAfterMonths AgeRemovesNoKey OutdatedHostIsRefilled OldFilesThatAreKept EveryLongReplyIsRefused
    SnapshotHasTheKeysOnDisk PrimaryEvictsForTheSmallestCopy LoweredLimitHarmsOnlyItsFollower JoinerTooSmallForPermanentKeys
    HostIsMissingUntilRemoved PlainAsVersioned TreeAgainstASlice PlanAsSingly EffectsGiveEqualCopies WeightFollowsHeap
    ParseAgreesWithKong PoliciesAtEachLimit OldestGoFirst PackAtEnd WritesFromAThirdHostDenyNoProlongedKey StaleHostUndoesNoRemoval
    CrashOfTheImportingHost ImportShowsOldOrNewData BlockedPopWaitsForTheWholeImport ImportThatFailsMidwayIsUndone LargeKeysAreImportedInParts
    OrderedRefillBesideWrites SlowLinkHoldsCommandsAndLeavesNoneInDoubt MergeAtReopening PipelineBeforeAnswers CollisionsAreReported
    ClockBehindLastLife FilesHoldOneMoment ModeIsChangedHostByHost RemovalsAreForgotten StartBesideRejectedMembers FiveHostsSurviveAnyTwo
    OrderedBurstCostsNoCopy OrderedModeChangesInTurn FlushIsUndoneAfterAnyStop VotersAgree Schedules
    OutcomesReachAHostThatWasCutOff PrimaryWithAnotherSecretIsNotDead SlowDisksStillElect EmptyFirstHostWaitsForItsCluster FoundersWaitForAllNamedHosts
    StatusNamesTheFaultyHost SurvivalHolds Links Examples 'Scripts$/^(hosts|status|errors|help|doctor|preflight|config|habits|bench)'
  )
  seeded
  mapfile -t packages < <(go list ./... | grep -vE '^lateral/((test|benchmarks|packaging)(/.*)?|ccf|javaser|internal/(jcs|plot))$')
  # The longest package comes first, so that it does not run alone at the end.
  with_race -skip "$(printf '^Test%s$|' "${long[@]}")^\$" lateral/internal/resp "${packages[@]}"
}

step_lint() {
  local status=0
  none "gofmt would change" "$(git ls-files -z '*.go' | xargs -0 gofmt -l 2>&1)" || status=1
  go mod tidy -diff || status=1
  go vet ./... || status=1
  go -C test/api/program vet ./... || status=1 # uses the whole public API
  npm_install tsc "$typescript" && "$tools/tsc/node_modules/.bin/tsc" -p web || status=1
  go_tool staticcheck && GOGC=400 "$tools/bin/staticcheck" ./... || status=1
  return $status
}

# Clusters in the fault simulator, from fixed seeds, in a checking build.
step_schedules() {
  named internal/testutil/sim TestSchedules TestSeedRepeats -rounds 1800
}
