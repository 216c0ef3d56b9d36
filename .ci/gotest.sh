# Part of .ci/run: running go test, and reading its results.

# After this time a package counts as hung, and prints its stacks.
test_timeout=40m

# A step may set these: the build tags, any text for the race detector, and in the search the value of $SECONDS at which it ends.
tags=ci race='' deadline=''

# gotest ARGUMENT... runs go test and adds the results to the current step's. Step lint vets.
gotest() {
  local status=0 skipped=--hide-summary=skipped cgo=0 flags=(-tags "$tags" -vet=off -count=1 -timeout "$test_timeout")
  # With everything installed a skip is an exception, so its reason is shown.
  [ -z "${LATERAL_REQUIRE:-}" ] || skipped=--hide-summary=none
  if [ -n "$race" ]; then
    cgo=1
    flags+=(-race -exec "'$PWD/.ci/exec-race'")
  fi
  [ -x "$tools/bin/gotestsum" ] || go_tool gotestsum
  : >"$logs/$step.last"
  CGO_ENABLED=$cgo ${deadline:+until_deadline} "$tools/bin/gotestsum" --format pkgname --format-hide-empty-pkg $skipped \
    --jsonfile "$logs/$step.last" -- "${flags[@]}" "$@" || status=$?
  cat "$logs/$step.last" >>"$logs/$step.json"
  # A run that was cut has neither printed its failures nor returned them.
  if is_cut && grep -qa '"Action":"fail"' "$logs/$step.last"; then
    "$tools/bin/gotestsum" --format none --hide-summary=skipped --raw-command -- cat "$logs/$step.last"
    status=1
  fi
  return $status
}

# real_processes lets the current step start them, and makes a missing tool a failure.
real_processes() { export LATERAL_FULL=1 LATERAL_REQUIRE=1; }

# all_packages prints each package of the module as ./DIRECTORY. The pattern ./... omits those that go.mod ignores.
all_packages() {
  local other_modules
  other_modules=$(git ls-files -co --exclude-standard '*/go.mod' | sed 's,^,:!,; s,go.mod$,,')
  git ls-files -co --exclude-standard '*.go' ':!.ci' ':!*/testdata/*' $other_modules | sed 's,^,./,; s,/[^/]*$,,' | sort -u
}

# packages_in DIRECTORY... prints the packages in or below the directories, and packages_outside prints all others.
packages_in() { all_packages | grep -E "^\./($(tr ' ' '|' <<<"$*"))(/|\$)"; }
packages_outside() { all_packages | grep -vxFf <(packages_in "$@"); }

# as_tests prints "./DIRECTORY TEST" for each declaration of a test among lines of grep, which begin with their files.
as_tests() { sed -nE 's,^,./,; s,/[^/]*_test\.go[-:=]func ((Test|Fuzz|Example)\w*)\(.*, \1,p'; }

# marked MARK PATH... prints "./DIRECTORY TEST" for each test whose comment ends with the directive //ci:MARK.
marked() { git grep --untracked -A2 "^//ci:$1\$" -- "${@:2}" | as_tests; }

# listed LINES FLAG... runs the tests of lines "./DIRECTORY TEST", and tests of the same names in the other listed packages.
# $subtests selects among their subtests.
listed() {
  [ -n "$1" ] || { echo "no test is selected"; return 1; }
  gotest $(cut -d' ' -f1 <<<"$1" | sort -u) -run "^($(cut -d' ' -f2 <<<"$1" | sort -u | paste -sd'|'))\$${subtests:+/$subtests}" "${@:2}"
}

# must_pass LINES FLAG... runs the listed tests, and also fails if one of them is missing or skipped.
must_pass() {
  local package name
  listed "$@" || return
  ! is_cut || return 0
  while read -r package name; do
    passed "$package" "$name${subtests:+/$subtests}" || return
  done <<<"$1"
}

# passed ./DIRECTORY TEST fails unless the test has passed in the current step.
passed() {
  grep -qxF "pass lateral${1#.} $2" <<<"$(results "$step")" || { echo "$2 of $1 did not run"; return 1; }
}

# results STEP... prints "pass|fail|skip PACKAGE TEST" once for each test. It has failed if it
# did in any of the steps, and was skipped if it ran in none.
results() {
  local name
  for name; do [ ! -e "$logs/$name.json" ] || cat "$logs/$name.json"; done |
    sed -nE 's/.*"Action":"(pass|fail|skip)","Package":"([^"]*)","Test":"(.*)","Elapsed".*/\1 \2 \3/p' | sort | awk '!seen[$2, $3]++'
}

# none MESSAGE LIST fails unless the list is empty.
none() { [ -z "$2" ] || { printf '%s:\n%s\n' "$1" "$2"; return 1; }; }
