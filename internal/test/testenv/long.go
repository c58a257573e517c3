package testenv

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"testing"
)

// Names decide which tests are long. These patterns have the syntax of go test -run and -skip.
const (
	SlowTests = "^TestLong[A-Z]"
	SoakTests = "^TestSoak"
	LongTests = SlowTests + "|" + SoakTests
	// EachEngineTests have a subtest for Docker and one for Podman, at the first or second level.
	EachEngineTests = "OnEachEngine$"
)

// EngineSubtests returns the pattern of one engine's half of the [EachEngineTests].
func EngineSubtests(engine string) string {
	return fmt.Sprintf("%[1]s/^%[2]s$|%[1]s/./^%[2]s$", EachEngineTests, engine)
}

// LeftOutByDefault returns the pattern of the tests that neither make test-all nor a plain go test runs.
func LeftOutByDefault() string { return LongTests + "|" + EngineSubtests("podman") }

// SelectedByName reports whether go test was given -run, -bench or -fuzz. scripts/test always passes -run.
func SelectedByName() bool {
	return testFlag("run") != "" || testFlag("bench") != "" || testFlag("fuzz") != ""
}

func testFlag(name string) string {
	if f := flag.Lookup("test." + name); f != nil {
		return f.Value.String()
	}
	return ""
}

// leaveOutLongTests keeps a plain go test within its limit of ten minutes.
func leaveOutLongTests() {
	if !flag.Parsed() {
		flag.Parse()
	}
	if SelectedByName() {
		return
	}
	pattern := LeftOutByDefault()
	if skip := testFlag("skip"); skip != "" {
		pattern += "|" + skip
	}
	_ = flag.Set("test.skip", pattern) // it accepts any string
}

// asInstalledVariable makes every test run as [runsAsInstalled] describes, if it is not empty.
const asInstalledVariable = "MESH_TEST_AS_INSTALLED"

var longTests = regexp.MustCompile(LongTests)

// runsAsInstalled reports whether a test's controller must use its servers as an installed one does: RabbitMQ, and
// PostgreSQL over TCP with the usual query plans. Benchmarks and long tests do. The others take what is cheaper.
func runsAsInstalled(t testing.TB) bool {
	_, isBenchmark := t.(*testing.B)
	return isBenchmark || longTests.MatchString(t.Name()) || os.Getenv(asInstalledVariable) != ""
}
