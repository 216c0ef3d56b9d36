release=(long plain) nightly=(late marks)

step_long() {
  [ ! -e fail.switch ]
  result pass TestLong
}

test_packages() { result pass "Test${step^}"; }

gotest() {
  echo "go test $*"
  result pass TestMarked
}

step_marks() { must_pass "$(marked smoke .)"; }
