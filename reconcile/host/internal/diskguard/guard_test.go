package diskguard

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/docker/go-units"

	"github.com/mesh-control/mesh/internal/protocol/pressure"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// node is a disk of 50 MiB, so the floor is 1 MiB. Each module has one file, and one container, with its name.
type node struct {
	*Guard
	t              *testing.T
	stopped        map[string]bool
	brokerRestarts int
	brokerError    error
}

func newNode(t *testing.T) *node {
	t.Parallel()
	dir := t.TempDir()
	testenv.Disk(t, dir, "size=50m,nr_inodes=100")
	n := &node{t: t, stopped: map[string]bool{}}
	n.Guard = New(Config{Dir: dir, ReserveFile: dir + "/reserve", StateFile: dir + "/state", Machine: n, Points: n, Log: slog.New(slog.DiscardHandler)})
	return n
}

func (n *node) ModulePaths(context.Context) (map[string][]string, error) {
	return map[string][]string{"photos": {n.Dir + "/photos"}, "logger": {n.Dir + "/logger"}, "postgres": {n.Dir + "/postgres"}}, nil
}

func (n *node) ApplicationContainers(_ context.Context, module string) []string {
	return slices.DeleteFunc([]string{module}, func(module string) bool { return module == "postgres" })
}

func (n *node) Suspend(_ context.Context, containers []string) bool {
	for _, id := range containers {
		n.stopped[id] = true
	}
	return len(containers) > 0
}

func (n *node) Resume(containers []string)             { delete(n.stopped, containers[0]) }
func (n *node) RestartBroker(context.Context) error    { n.brokerRestarts++; return n.brokerError }
func (n *node) RunsServers() bool                      { return true }
func (n *node) StatusChanged()                         {}
func (n *node) DeleteImages(context.Context) error     { return os.RemoveAll(n.Dir + "/images") }
func (n *node) DeleteBuildCache(context.Context) error { return os.RemoveAll(n.Dir + "/cache") }

// DeleteSparePoints deletes one point, as if root's blocks had taken the rest of the space.
func (n *node) DeleteSparePoints(context.Context, int64, bool) int64 {
	points := n.listPoints()
	if len(points) == 0 {
		return 0
	}
	os.Remove(points[0])
	return pointMebibytes << 20
}

const pointMebibytes = 2

func (n *node) listPoints() []string {
	points, _ := filepath.Glob(n.Dir + "/point*")
	return points
}

func (n *node) writePoints(count int) {
	for i := range count {
		n.write("point"+strconv.Itoa(i), pointMebibytes)
	}
}

func (n *node) wantPoints(want int) {
	n.t.Helper()
	if got := len(n.listPoints()); got != want {
		n.t.Errorf("spare points = %d, want %d", got, want)
	}
}

// write replaces a file, as far as the disk allows, and lets the guard react.
func (n *node) write(name string, mebibytes int) {
	os.WriteFile(filepath.Join(n.Dir, name), make([]byte, mebibytes<<20), 0o600)
	n.measureIfChanged(n.t.Context())
	n.check(n.t.Context())
}

func (n *node) want(level pressure.Level, suspended ...string) {
	n.t.Helper()
	if got := n.Status(); got.Level != level || !slices.Equal(got.Suspended, suspended) || len(n.stopped) != len(suspended) || got.Free < units.MiB {
		n.t.Fatalf("level %d: %s; stopped: %v; want level %d with 1 MiB free, and %v suspended", got.Level, got, n.stopped, level, suspended)
	}
}

func TestGrowingModuleIsSuspendedUntilItShrinks(t *testing.T) {
	n := newNode(t)
	n.write("photos", 30)
	n.write("cache", 4)
	n.want(pressure.Normal)
	n.write("logger", 4)
	n.want(pressure.Low)
	n.write("logger", 20)
	n.want(pressure.Full, "logger")
	if got := n.Status().Largest; len(got) != 2 || got[0] != (pressure.Consumer{Module: "photos", Bytes: 30 << 20}) {
		t.Errorf("largest = %v, want photos with 30 MiB, and logger", got)
	}

	clear(n.stopped) // as after a boot
	n.Guard = New(n.Config)
	if err := n.Relieve(t.Context()); err != nil {
		t.Fatal(err)
	}
	n.want(pressure.Low, "logger")
	n.write("logger", 0)
	n.want(pressure.Normal)
	if got := n.reserve().size(); got != 3*units.MiB {
		t.Errorf("reserve = %d bytes, want 3 MiB again", got)
	}
}

func TestSparePointsGoBeforeAModuleIsSuspended(t *testing.T) {
	n := newNode(t)
	n.writePoints(3)
	n.write("logger", 38)
	n.want(pressure.Low)
	for left := 2; left >= 0; left-- {
		n.write("logger", 50)
		n.want(pressure.Low)
		n.wantPoints(left)
	}
	n.write("logger", 50)
	n.want(pressure.Full, "logger")
}

func TestDeletedPointsDoNotShiftTheBlame(t *testing.T) {
	n := newNode(t)
	n.writePoints(10)
	n.write("photos", 20)
	n.history = history{n.history.last()}
	n.write("photos", 22)
	for range 11 {
		n.write("postgres", 50)
	}
	n.wantPoints(0)
	n.want(pressure.Full)
}

func TestRunDeletesSparePointsOfAShortDiskAfterItsCaches(t *testing.T) {
	n := newNode(t)
	n.writePoints(3)
	n.write("cache", 1)
	n.write("photos", 38)
	n.want(pressure.Low)
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { n.Run(ctx) })
	testenv.Eventually(t, testenv.Timeout, "the disk has recovered", func() bool { return !IsShort(n.Dir) })
	cancel()
	running.Wait()
	n.wantPoints(2)
}

func TestApplicationIsNotSuspendedForOthersWrites(t *testing.T) {
	for _, writer := range []string{"postgres", "not-a-module"} {
		t.Run(writer, func(t *testing.T) {
			n := newNode(t)
			n.write("photos", 20)
			n.write("photos", 22)
			n.write(writer, 30)
			n.want(pressure.Full)
		})
	}
}

func TestOldGrowthDoesNotCount(t *testing.T) {
	n := newNode(t)
	n.write("photos", 1)
	n.write("photos", 45)
	for i := range n.history {
		n.history[i].at = time.Now().Add(-2 * growthWindow)
	}
	n.write("not-a-module", 5)
	n.want(pressure.Full)
	n.write("photos", 50)
	if !n.stopped["photos"] {
		t.Error("photos has used up the released reserve, and is not suspended")
	}
}

func TestRunDeletesCachesOfALowDisk(t *testing.T) {
	n := newNode(t)
	n.write("images", 20)
	n.write("cache", 20)
	n.want(pressure.Low)
	done := make(chan struct{})
	go func() { defer close(done); n.Run(t.Context()) }()
	t.Cleanup(func() { <-done })
	testenv.Eventually(t, testenv.Timeout, "both caches are deleted", func() bool { return n.Used() < units.MiB && n.Status().Level == pressure.Normal })
}

func TestMakeRoomLetsAHostStart(t *testing.T) {
	n := newNode(t)
	n.check(t.Context())
	os.WriteFile(n.Dir+"/logger", make([]byte, 50<<20), 0o600)
	if err := MakeRoom(n.ReserveFile); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(n.Dir+"/pid", []byte("1"), 0o600); err != nil || n.reserve().size() < 2*units.MiB {
		t.Errorf("write = %v with a reserve of %d bytes, want success and most of the reserve", err, n.reserve().size())
	}
}

// killedHost ends its goroutine as soon as it has suspended a module.
type killedHost struct{ *node }

func (h killedHost) Suspend(ctx context.Context, containers []string) bool {
	defer runtime.Goexit()
	return h.node.Suspend(ctx, containers)
}

func TestNextHostResumesAModuleAfterAKillDuringItsSuspension(t *testing.T) {
	n := newNode(t)
	n.write("logger", 1)
	n.Machine = killedHost{n}
	var host sync.WaitGroup
	host.Go(func() { n.write("logger", 50) })
	host.Wait()

	n.Machine = n
	n.Guard = New(n.Config)
	n.check(t.Context())
	n.want(pressure.Full, "logger")
	n.write("logger", 0)
	n.want(pressure.Normal)
}

func TestDiskIsLowWhileItsInodesRunOut(t *testing.T) {
	n := newNode(t)
	os.Mkdir(n.Dir+"/cache", 0o700)
	for i := range 85 {
		n.write("cache/"+strconv.Itoa(i), 0)
	}
	n.want(pressure.Low)
	if got := n.Status().String(); !strings.Contains(got, "% of its inodes") {
		t.Errorf("status = %q, want the use of inodes", got)
	}
	if err := n.Relieve(t.Context()); err != nil {
		t.Fatal(err)
	}
	n.want(pressure.Normal)
}

func TestBrokerRestartsOnceAfterTheDiskWasExhausted(t *testing.T) {
	n := newNode(t)
	n.check(t.Context())
	for _, step := range []struct{ mebibytes, restarts int }{
		{46, 0}, // full, but no write has failed
		{50, 1},
		{0, 1},
	} {
		n.write("not-a-module", step.mebibytes)
		n.Guard = New(n.Config) // as after a repair without a running host
		if n.recoverBroker(t.Context()); n.brokerRestarts != step.restarts {
			t.Errorf("restarts after writing %d MiB = %d, want %d", step.mebibytes, n.brokerRestarts, step.restarts)
		}
	}
}

func TestFailedRestartOfTheBrokerIsRepeated(t *testing.T) {
	n := newNode(t)
	n.check(t.Context())
	n.write("not-a-module", 50)
	for _, n.brokerError = range []error{os.ErrDeadlineExceeded, nil, nil} {
		n.recoverBroker(t.Context())
	}
	if n.brokerRestarts != 2 {
		t.Errorf("restarts = %d, want one that fails and one that succeeds", n.brokerRestarts)
	}
}
