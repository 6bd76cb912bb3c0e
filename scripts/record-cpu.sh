#!/usr/bin/env bash
# record-cpu.sh TEST_BINARY ARGUMENT…: runs one test for nextest, and appends `USER SYSTEM BINARY TEST` to the file TEST_CPU_LOG. The CPU
# times are in seconds, and include the servers that the test has started. Unlike durations, they hardly depend on concurrent tests.
[ -n "${NEXTEST_TEST_NAME:-}" ] || exec "$@"
TIMEFORMAT="%2U %2S $NEXTEST_BINARY_ID ${NEXTEST_TEST_NAME//%/%%}"
{ time "$@" 2>&3 3>&-; } 3>&2 2>>"$TEST_CPU_LOG"
