package idle

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/docker/go-units"

	"github.com/mesh-control/mesh/internal/lab"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestMain(m *testing.M) { testenv.Run(m) }

// server is a lab machine with a disk of its own. It runs a mesh in containers, the ingress and one application.
type server struct {
	*lab.Machine
	b *testing.B
}

func startLab(b *testing.B, version, checkout string) *lab.Lab {
	name := fmt.Sprintf("idle-%s-%d", version, os.Getpid())
	l, err := lab.Up(b.Context(), lab.Config{Name: name, Machines: 1, Checkout: checkout, Owned: true})
	must(b, err)
	b.Cleanup(func() { must(b, l.Down(context.Background())) })
	return l
}

func installServer(b *testing.B, l *lab.Lab) server {
	machine, err := l.Machine("m1")
	must(b, err)
	s := server{machine, b}
	must(b, s.Limit(b.Context(), 12*units.GB, 6*units.GB))
	must(b, testenv.ShareGoCache(b.Context(), s.Name, func(args ...string) *exec.Cmd { return s.Command(b.Context(), "docker", args...) }))
	must(b, l.InstallMesh(b.Context(), "--foundation", "containers"))
	s.shell(`mesh deploy ingress --yes
cp -r /usr/src/mesh/e2e/release/testdata/hello /srv/hello; cd /srv/hello
git init -q --initial-branch=main; git add -A; git commit -qm 'Add the application'; git push -q http://git/hello.git main
mesh repo add http://git/hello.git; mesh deploy hello --yes`)
	return s
}

// writtenKiB returns what the disk has received, which includes the file system's journal.
func (s server) writtenKiB() float64 {
	return s.number(`sync -f /srv; awk '{ print $7 }' "/sys/dev/block/$(mountpoint -d /srv)/stat"`) / 2
}

// memoryMiB sums the fields of smaps_rollup that match a pattern, over all processes.
func (s server) memoryMiB(fields string) float64 {
	return s.number(`cat /proc/[0-9]*/smaps_rollup 2>/dev/null | awk '/^(`+fields+`):/ { sum += $2 } END { print sum }'`) / 1024
}

// memoryByProgram lists the MiB of each program's processes: in total, and without the pages of files.
func (s server) memoryByProgram() string {
	return s.shell(`for p in /proc/[0-9]*; do echo "Name: $(cat $p/comm)"; cat $p/smaps_rollup || true; done 2>/dev/null |
awk '/^Name:/ { name = $2 } /^Pss:/ { all[name] += $2 } /^Pss_(Anon|Shmem):/ { own[name] += $2 }
END { for (name in all) printf "%.0f %.0f %s,\n", all[name] / 1024, own[name] / 1024, name }' | sort -rn | xargs`)
}

func (s server) runsBuildKit() bool {
	return s.number(`cat /proc/[0-9]*/comm 2>/dev/null | grep -c ^buildkitd || true`) > 0
}

// buildSeconds commits a new last step of the application's Dockerfile, and times its build.
func (s server) buildSeconds() float64 {
	s.shell(`cd /srv/hello; echo "RUN echo $(date +%s%N) >/www/version" >>Dockerfile
git commit -qam 'Add a step'; git push -q http://git/hello.git main; mesh repo refresh http://git/hello.git
timeout 120 sh -c 'until mesh behind | grep -q "^hello  *$(git rev-parse --short=12 HEAD)"; do sleep 0.2; done'`)
	started := time.Now()
	s.shell("mesh build hello")
	return time.Since(started).Seconds()
}

func (s server) shell(script string) string {
	s.b.Helper()
	out, err := s.Command(s.b.Context(), "sh", "-ec", script).CombinedOutput()
	if err != nil {
		s.b.Fatalf("%s\n%v\n%s", script, err, out)
	}
	return strings.TrimSpace(string(out))
}

func (s server) number(script string) float64 {
	s.b.Helper()
	value, err := strconv.ParseFloat(s.shell(script), 64)
	must(s.b, err)
	return value
}

func must(b *testing.B, err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}
