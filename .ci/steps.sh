# Part of .ci/run: running steps, keeping their results for a commit, and the report.
#
# A step is a function step_NAME. Its files in $logs are NAME.log, NAME.time and NAME.json, which has its tests.
# NAME.ok marks an exit status of 0, NAME.earlier a result of an earlier run, and NAME.cut a step whose time ran out.

# has WORD LIST...
has() { [[ " ${*:2} " == *" $1 "* ]]; }

# run STEP... runs the wanted ones among these steps in turn, and prints the output of each when it has ended.
run() {
  local name status TIMEFORMAT='%0R %0U %0S'
  for name; do
    has "$name" "${wanted[@]}" || continue
    [ ! -e "$logs/$name.earlier" ] || continue
    echo "== $name starts at ${SECONDS}s"
    # Not part of a condition, in which bash would ignore set -e.
    { time { (set -e; step=$name; "step_$name") >"$logs/$name.log" 2>&1; status=$?; }; } 2>"$logs/$name.time"
    [ $status != 0 ] || touch "$logs/$name.ok"
    record "$name"
    printf '== %s ended with status %s at %ss\n%s\n' "$name" $status $SECONDS "$(cat "$logs/$name.log")"
  done
}

# is_cut succeeds if the time of the current step has run out.
is_cut() { [ -e "$logs/$step.cut" ]; }

# clean_commit prints the commit of the working tree, or nothing if a file differs from it or is new.
clean_commit() { [ -n "$(git --no-optional-locks status --porcelain --untracked-files=normal 2>&1)" ] || git rev-parse HEAD; }

# record STEP keeps the result of a step that has passed, if the working tree is still the commit with which the run began.
# Any other result withdraws an earlier pass.
record() {
  local dir=$records/$commit
  [ -n "$commit" ] || return 0
  rm -f "$dir/$1".*
  [ "$(verdict "$1")" = ok ] || return 0
  [ "$(clean_commit)" = "$commit" ] || return 0
  mkdir -p "$dir"
  grep -asE '"Action":"(pass|skip)"' "$logs/$1.json" >"$dir/$1.json"
  cp "$logs/$1".{time,ok} "$dir"
}

# recall STEP takes over the result of a step that has passed on this commit.
recall() {
  [ -n "$commit" ] || return 0
  [ -e "$records/$commit/$1.ok" ] || return 0
  cp "$records/$commit/$1".* "$logs"
  touch "$logs/$1.earlier"
}

# verdict STEP prints ok or FAILED, cut if its time ran out without a failure, or skipped if it has tests and none of them ran.
verdict() {
  local tests
  tests=$(results "$1")
  if [ ! -e "$logs/$1.ok" ] || grep -q ^fail <<<"$tests"; then
    echo FAILED
  elif [ -e "$logs/$1.cut" ]; then
    echo cut
  elif [ -n "$tests" ] && ! grep -q ^pass <<<"$tests"; then
    echo skipped
  else
    echo ok
  fi
}

report() {
  local name result wall user system tests failed remark
  tests=$(results "${wanted[@]}")
  failed=$(grep -c ^fail <<<"$tests")
  grep -a ^skip <<<"$tests" >"$logs/skipped"
  echo "== skipped in every step, by package; the names are in .ci/.logs/skipped"
  cut -d' ' -f2 "$logs/skipped" | uniq -c
  grep -a ^fail <<<"$tests"
  echo "== ${SECONDS}s in all"
  for name in "${wanted[@]}"; do
    result=$(verdict "$name") remark=
    if [ "$result" = FAILED ] && [ "$(results "$name" | grep -c ^fail)" = 0 ]; then
      failed=$((failed + 1))
    fi
    [ ! -e "$logs/$name.earlier" ] || remark=', in an earlier run'
    read -r wall user system <"$logs/$name.time"
    printf '%-12s %-7s %5ds, %5ds of CPU%s\n' "$name" "$result" "$wall" $((user + system)) "$remark"
  done
  echo "$(grep -c ^pass <<<"$tests") passed, $failed failed, $(grep -c ^skip <<<"$tests") skipped"
  [ "$failed" = 0 ]
}
