gate_foreground=(unit) gate_background=()

step_unit() {
  result pass TestUnit
  result skip TestLong
}
