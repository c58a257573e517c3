//go:build packages

package release

import (
	"strconv"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

// idleTime passes between the last deploy and the first sample of memory.
const idleTime = 150 * time.Second

// Each script prints a number of KiB.
const (
	// merged is a container's view of layers that are already counted.
	diskScript   = `du -skc --exclude merged /usr/bin/mesh /usr/lib/mesh /srv/mesh /var/lib/docker /var/lib/mesh 2>/dev/null | awk 'END { print $1 }'`
	memoryScript = `cat /proc/[0-9]*/smaps_rollup 2>/dev/null | awk -v fields="^($1):" '$1 ~ fields { sum += $2 } END { print sum }'`
	// A wrapper of curl counts what install.sh really downloads.
	downloadScript = `mkdir /srv/counting; cd /srv/counting; curl -fsSO "$1/install.sh"
printf '#!/bin/sh\nexec /usr/bin/curl --write-out "%%{size_download}\\n" "$@" >>/srv/counting/sizes\n' >curl; chmod +x curl
PATH=$PWD:$PATH sh install.sh "$1" >log 2>&1 || { cat log; exit 1; }
awk '{ sum += $1 } END { print sum / 1024 }' sizes`
)

// memoryByProgramScript prints the MiB of each program's processes: in total, and without the pages of files.
const memoryByProgramScript = `for p in /proc/[0-9]*; do echo "Name: $(cat $p/comm)"; cat $p/smaps_rollup || true; done 2>/dev/null |
awk '/^Name:/ { name = $2 } /^Pss:/ { all[name] += $2 } /^Pss_(Anon|Shmem):/ { own[name] += $2 }
END { for (name in all) printf "%.0f %.0f %s,\n", all[name] / 1024, own[name] / 1024, name }' | sort -rn | xargs`

// BenchmarkSize compares the first download, an empty mesh's disk use, and the memory of all processes on an idle server with
// one application. Memory is the proportional set size; unreclaimable omits the pages of files, such as programs.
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
	baseline.installPreviousRelease()
	report("download", current.mebibytes(downloadScript, releaseURL), baseline.mebibytes(`du -kc /srv/*.deb | awk 'END { print $1 }'`), 0.5)

	baseline.timeInstall()
	current.timeInstall()
	report("disk", current.mebibytes(diskScript), baseline.mebibytes(diskScript), 0.5)

	for _, m := range []machine{baseline, current} {
		m.shell("mesh deploy ingress --yes")
		m.deployApplication()
	}
	time.Sleep(idleTime)
	const samples = 6
	var total, unreclaimable [2]float64
	for range samples {
		time.Sleep(7 * time.Second) // memory varies with garbage collection, so the samples are spread out
		for i, m := range []machine{current, baseline} {
			total[i] += m.mebibytes(memoryScript, "Pss") / samples
			unreclaimable[i] += m.mebibytes(memoryScript, "Pss_Anon|Pss_Shmem") / samples
		}
	}
	b.Logf("by program: %s\nwas: %s", current.shell(memoryByProgramScript), baseline.shell(memoryByProgramScript))
	report("memory", total[0], total[1], 0.75)
	report("unreclaimable", unreclaimable[0], unreclaimable[1], 1)
	b.ReportMetric(0, "ns/op")
}

// mebibytes runs a script that prints KiB.
func (m machine) mebibytes(script string, args ...string) float64 {
	m.t.Helper()
	size, err := strconv.ParseFloat(m.shell(script, args...), 64)
	must(m.t, err)
	return size / 1024
}
