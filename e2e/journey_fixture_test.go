package e2e

import (
	"archive/tar"
	"bytes"
	"context"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	ociregistry "github.com/google/go-containerregistry/pkg/registry"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/tarball"
)

// journeyCompose takes the images' repository, and the names of the web service and its volume.
const journeyCompose = `services:
  %[2]s:
    image: %[1]s:web
    command: /site/start
    stop_signal: SIGKILL
    environment: {GREETING: "${GREETING:-0}", DATABASE_URL: "${DATABASE_URL}"}
    ports: ["8000:8000"]
    volumes: ["./site:/site:ro", "./data:/data", "%[3]s:/files"]
  worker:
    image: %[1]s:worker
    command: sleep 1000000
    stop_signal: SIGKILL
volumes:
  %[3]s:
`

func mustSucceed(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// checkout is one operator's clone of the project.
type checkout struct {
	revision
	t                      testing.TB
	operator, dir, context string
}

// command returns a shell command as the operator would type it in the checkout.
func (c *checkout) command(line string) *exec.Cmd {
	c.t.Helper()
	c.t.Logf("%s$ %s", c.operator, line)
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	c.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, "bash", "-ec", line)
	cmd.Dir, cmd.Env = c.dir, append(commandEnvironment(), "MESH_CONTEXT="+c.context)
	return cmd
}

func (c *checkout) try(line string) (string, error) {
	c.t.Helper()
	out, err := c.command(line).CombinedOutput()
	if len(out) > 0 {
		c.t.Logf("%s", out)
	}
	return string(out), err
}

func (c *checkout) run(format string, args ...any) {
	c.t.Helper()
	_, err := c.try(fmt.Sprintf(format, args...))
	mustSucceed(c.t, err)
}

func (c *checkout) wantExit(want int, line string) {
	c.t.Helper()
	cmd := c.command(line)
	out, err := cmd.CombinedOutput()
	c.t.Logf("%s", out)
	if got := cmd.ProcessState.ExitCode(); got != want {
		c.t.Fatalf("exit code = %d (%v), want %d", got, err, want)
	}
}

// save writes the files of the checkout's revision.
func (c *checkout) save(image string) {
	for file, text := range map[string]string{
		"compose.yaml": fmt.Sprintf(journeyCompose, image, c.service, c.volume), "site/commit": strconv.Itoa(c.commit), "site/draft": strconv.Itoa(c.draft),
	} {
		mustSucceed(c.t, os.WriteFile(filepath.Join(c.dir, file), []byte(text), 0o644))
	}
}

// movingTags are the tags web and worker in a registry on loopback. Their images have a shell, psql and sqlite3, and a number in /image.
type movingTags struct {
	name.Repository
	tools v1.Image
}

func newMovingTags(l testMesh) movingTags {
	server := httptest.NewServer(ociregistry.New(ociregistry.Logger(log.New(io.Discard, "", 0))))
	l.t.Cleanup(server.Close)
	repository, err := name.NewRepository(server.Listener.Addr().String() + "/tools")
	mustSucceed(l.t, err)
	psql := l.mustRun("sh", "-c", "ls /usr/lib/postgresql/*/bin/psql | tail -n 1")
	sources := map[string]string{"bin/sh": "/bin/busybox", "bin/psql": psql, "bin/sqlite3": "/usr/bin/sqlite3"}
	for _, library := range regexp.MustCompile(`(/\S+) \(`).FindAllStringSubmatch(l.mustRun("ldd", psql, "/usr/bin/sqlite3"), -1) {
		sources[strings.TrimPrefix(library[1], "/")] = library[1]
	}
	files := map[string][]byte{"bin/cat": []byte("#!/bin/sh\ncat \"$@\"\n"), "bin/sleep": []byte("#!/bin/sh\nsleep \"$@\"\n")} // the shell has both built in
	for file, source := range sources {
		files[file], err = os.ReadFile(source)
		mustSucceed(l.t, err)
	}
	base, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: runtime.GOARCH, RootFS: v1.RootFS{Type: "layers"}})
	mustSucceed(l.t, err)
	return movingTags{repository, withExecutables(l.t, base, files)}
}

func (m movingTags) moveTo(t testing.TB, number int) {
	image := withExecutables(t, m.tools, map[string][]byte{"image": []byte(strconv.Itoa(number))})
	mustSucceed(t, remote.Write(m.Tag("web"), image))
	mustSucceed(t, remote.Write(m.Tag("worker"), image))
}

func withExecutables(t testing.TB, base v1.Image, files map[string][]byte) v1.Image {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, file := range slices.Sorted(maps.Keys(files)) {
		mustSucceed(t, w.WriteHeader(&tar.Header{Name: file, Mode: 0o755, Size: int64(len(files[file]))}))
		_, err := w.Write(files[file])
		mustSucceed(t, err)
	}
	mustSucceed(t, w.Close())
	layer, err := tarball.LayerFromOpener(func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(archive.Bytes())), nil })
	mustSucceed(t, err)
	image, err := mutate.AppendLayers(base, layer)
	mustSucceed(t, err)
	return image
}
