//go:build packages

package release

import (
	"os/exec"
	"runtime"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// baselineVariable is like testenv.ReleaseVariable, for the release that compiled its control plane during installation.
const baselineVariable = "MESH_TEST_BASELINE_RELEASE"

// BenchmarkInstall times `mesh-genesis install` on machines that have the packages and Docker, but no Go and no build cache.
func BenchmarkInstall(b *testing.B) {
	current, baseline := labMachine(b, "m1"), labMachine(b, "m2")
	release, err := testenv.FindOrBuildRelease(b.Context(), baselineVariable, testenv.ReleasedCheckout(b, testenv.Version2), b.TempDir())
	must(b, err)
	must(b, run(exec.CommandContext(b.Context(), "sh", "-ec", `cp "$0"/*_$1.deb "$2"`, release, runtime.GOARCH, baseline.Path("/srv"))))
	baseline.removeDevelopmentTools()
	baseline.shell("dpkg --install /srv/mesh_*.deb /srv/mesh-genesis_*.deb")
	current.removeDevelopmentTools()
	current.runDocumented(installPage, downloadCommand)

	seconds, out := current.timeInstall()
	current.checkNothingWasCompiled(out)
	must(b, current.Kill())
	baselineSeconds, _ := baseline.timeInstall()
	b.ReportMetric(seconds, "s")
	b.ReportMetric(baselineSeconds, "s-"+testenv.Version2)
	b.ReportMetric(seconds/baselineSeconds, "of-"+testenv.Version2)
	b.ReportMetric(0, "ns/op")
}

func (m machine) timeInstall() (seconds float64, output string) {
	m.t.Helper()
	m.shell("sync")
	started := time.Now()
	output = m.shell(`mesh-genesis install --dir /srv/mesh --address "$1"`, m.Address)
	seconds = time.Since(started).Seconds()
	m.t.Log(output)
	return seconds, output
}
