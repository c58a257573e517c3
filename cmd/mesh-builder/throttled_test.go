package main

import (
	"io/fs"
	"math/rand/v2"
	"net/http"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/builder/buildertest"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

const throttledPace = 200 << 20 // bytes a second

var (
	throttledSize  = testenv.Scale[int64](102<<20, 200<<20) // size of the git history in bytes; too large for the builder to clone in memory
	throttledKills = testenv.Scale[int64](2, 20)
)

// throttledWriter limits a response's bandwidth, and calls onThreshold once threshold bytes are sent.
type throttledWriter struct {
	http.ResponseWriter
	opened      time.Time
	sent        int64
	threshold   int64
	onThreshold func()
}

func (l *throttledWriter) Write(p []byte) (int, error) {
	if ahead := time.Duration(l.sent)*time.Second/throttledPace - time.Since(l.opened); ahead > 10*time.Millisecond {
		time.Sleep(ahead) // limit the transfer rate to throttledPace
	}
	n, err := l.ResponseWriter.Write(p)
	if l.sent += int64(n); l.sent >= l.threshold && l.sent-int64(n) < l.threshold {
		l.onThreshold()
	}
	return n, err
}

// listFiles returns all paths in dirs, recursively.
func listFiles(t *testing.T, dirs ...string) (names []string) {
	t.Helper()
	for _, dir := range dirs {
		err := filepath.WalkDir(dir, func(name string, _ fs.DirEntry, err error) error {
			names = append(names, name)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return names
}

// The test repeatedly starts a builder and kills it during a clone, later each time, until the whole history
// has been downloaded. Each new builder must remove the files that the killed one left.
func TestSoakKilledClonesLeaveNoFiles(t *testing.T) {
	testenv.SkipShort(t)
	repo := testenv.Git(t)
	// The data is random, so compression and delta search would only waste time.
	repo.Run("config", "core.compression", "0")
	repo.Run("config", "pack.window", "0")
	repo.Write("m/module.json", `{"name": "m", "artifacts": {"site": {"kind": "archive", "path": "site"}},
  "resources": [{"id": "site", "type": "archive", "artifact": "site", "path": "/srv/site"}]}`)
	repo.Write("m/site/index.html", "<p>hello</p>\n")
	repo.Commit("a module")
	var mu sync.Mutex
	var threshold int64
	onThreshold := func() {}
	url := repo.URLWithMiddleware(func(w http.ResponseWriter, _ *http.Request) http.ResponseWriter {
		mu.Lock()
		defer mu.Unlock()
		return &throttledWriter{ResponseWriter: w, opened: time.Now(), threshold: threshold, onThreshold: onThreshold}
	})
	work, temporary := t.TempDir(), t.TempDir()
	build := func(url string) *builderProcess {
		return startBuilder(t, "run", "022", []string{"TMPDIR=" + temporary}, "build", url, "m", "--work", work, "--name", "one", "--toolchain", "container")
	}
	if small := build(repo.URL()); small.cmd.Wait() != nil {
		t.Fatalf("the first build failed:\n%s", small.log)
	}
	baseline := listFiles(t, work, temporary)

	random := rand.NewChaCha8([32]byte{})
	text := make([]byte, throttledSize/20)
	for file := range 20 {
		_, _ = random.Read(text)
		repo.Write("history/"+strconv.Itoa(file), string(text))
	}
	repo.Commit("large files")
	for kill := range throttledKills {
		reached := make(chan struct{})
		mu.Lock()
		threshold, onThreshold = throttledSize/throttledKills*(kill+1), func() { close(reached) }
		mu.Unlock()
		p := build(url)
		select {
		case <-reached:
		case <-time.After(buildertest.Patience):
			t.Fatalf("timed out waiting for %d bytes to be sent\n%s", threshold, p.log)
		}
		p.kill()
		if left := listFiles(t, filepath.Join(work, "builds"))[1:]; kill < throttledKills-1 && len(left) == 0 {
			t.Error("no build was in progress when the builder was killed")
		} else if builds := slices.DeleteFunc(left, func(name string) bool { return filepath.Base(filepath.Dir(name)) != "builds" }); len(builds) > 1 {
			t.Errorf("build directories after %d kills = %v, want at most one", kill+1, builds)
		}
	}
	mu.Lock()
	threshold = 0
	mu.Unlock()
	if last := build(url); last.cmd.Wait() != nil {
		t.Fatalf("the build after the last kill failed:\n%s", last.log)
	}
	if left := listFiles(t, work, temporary); !slices.Equal(left, baseline) {
		t.Errorf("left over: %v, want %v", left, baseline)
	}
}
