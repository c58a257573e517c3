//go:build packages

package release

import (
	"strconv"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// Each script prints a number of KiB.
const (
	// merged is a container's view of layers that are already counted.
	diskScript = `du -skc --exclude merged /usr/bin/mesh /usr/lib/mesh /srv/mesh /var/lib/docker /var/lib/mesh 2>/dev/null | awk 'END { print $1 }'`
	// A wrapper of curl counts what install.sh really downloads.
	downloadScript = `mkdir /srv/counting; cd /srv/counting; curl -fsSO "$1/install.sh"
printf '#!/bin/sh\nexec /usr/bin/curl --write-out "%%{size_download}\\n" "$@" >>/srv/counting/sizes\n' >curl; chmod +x curl
PATH=$PWD:$PATH sh install.sh "$1" >log 2>&1 || { cat log; exit 1; }
awk '{ sum += $1 } END { print sum / 1024 }' sizes`
)

// BenchmarkSize compares the first download, and an empty mesh's disk use.
func BenchmarkSize(b *testing.B) {
	current, baseline := labMachine(b, "m3"), labMachine(b, "m4")
	report := func(name string, got, was, limit float64) {
		b.ReportMetric(got, name+"-MiB")
		b.ReportMetric(was, name+"-MiB-"+testenv.Version3)
		b.ReportMetric(got/was, name+"-of-"+testenv.Version3)
		b.Logf("%s: %.0f MiB, was %.0f MiB", name, got, was) // a failed benchmark prints no metrics
		if got/was > limit {
			b.Errorf("%s is %.2f of %s, want at most %.2f", name, got/was, testenv.Version3, limit)
		}
	}
	current.removeDevelopmentTools()
	baseline.removeDevelopmentTools()
	baseline.installVersion3()
	report("download", current.mebibytes(downloadScript, releaseURL), baseline.mebibytes(`du -kc /srv/*.deb | awk 'END { print $1 }'`), 0.5)

	baseline.timeInstall()
	current.timeInstall()
	report("disk", current.mebibytes(diskScript), baseline.mebibytes(diskScript), 0.5)
	b.ReportMetric(0, "ns/op")
}

// mebibytes runs a script that prints KiB.
func (m machine) mebibytes(script string, args ...string) float64 {
	m.t.Helper()
	size, err := strconv.ParseFloat(m.shell(script, args...), 64)
	must(m.t, err)
	return size / 1024
}
