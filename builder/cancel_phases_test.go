package builder_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mesh-control/mesh/builder"
	"github.com/mesh-control/mesh/builder/buildertest"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

// blockedBuild is a build that blocks at a chosen point until the test cancels it.
type blockedBuild struct {
	*testRig
	repo      *testenv.Repo
	job       schema.Job
	reached   chan struct{}
	cancelled <-chan struct{}
	once      sync.Once
	// processMarker is a unique argument that identifies the build's background process.
	processMarker string
}

// signalBlocked tells the test that the build has reached the blocking point.
func (s *blockedBuild) signalBlocked() { s.once.Do(func() { close(s.reached) }) }

// commitModule commits a module named "m" with the given artifacts and files.
func (s *blockedBuild) commitModule(artifacts string, files map[string]string) {
	s.repo.Write("module.json", `{"name": "m", "artifacts": `+artifacts+`}`)
	for name, text := range files {
		s.repo.Write(name, text)
	}
	s.repo.Commit("a module")
}

// blockRequest is a handler that blocks until the client disconnects.
func (s *blockedBuild) blockRequest(_ http.ResponseWriter, r *http.Request) {
	_, _ = io.Copy(io.Discard, r.Body) // the server detects a disconnect only after the body is read
	s.signalBlocked()
	<-r.Context().Done()
}

// blockRegistry makes the builder's registry block on matching requests.
func (s *blockedBuild) blockRegistry(match func(*http.Request) bool) {
	f := newRegistryProxy(s.t.(*testing.T), s.registry)
	f.countdown.Store(1 << 40)
	f.intercept = func(w http.ResponseWriter, r *http.Request) bool {
		if !match(r) {
			return false
		}
		s.blockRequest(w, r)
		return true
	}
	s.Registry = f.client
}

// startBlockingUpstream starts an external registry that blocks on matching requests, and returns the
// reference of an image in it.
func (s *blockedBuild) startBlockingUpstream(match func(*http.Request) bool) string {
	outside := registrytest.Start(s.t)
	image, err := outside.Client(s.t).PushImageLayout(s.t.Context(), "library/tiny", writeTinyOCILayout(s.t, outside.Client(s.t)))
	if err != nil {
		s.t.Fatal(err)
	}
	transport := &upstreamTransport{RoundTripper: registryTransport(s.t.(*testing.T), outside), token: outside.Token("*", registry.ActionPull)}
	config := s.registry.Config()
	config.Outside = roundTrip(func(r *http.Request) (*http.Response, error) {
		if match(r) {
			s.signalBlocked()
			<-r.Context().Done()
			return nil, r.Context().Err()
		}
		return transport.RoundTrip(r)
	})
	s.Registry = registrytest.Client(s.t, config)
	return outside.Address + "/library/tiny:" + registry.ContentTag(image.Digest)
}

type roundTrip func(*http.Request) (*http.Response, error)

func (f roundTrip) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// signalOnLogLine returns a progress callback that calls signalBlocked when a line contains text.
func (s *blockedBuild) signalOnLogLine(text string) func(schema.Progress) {
	return func(p schema.Progress) {
		if strings.Contains(p.Line, text) {
			s.signalBlocked()
		}
	}
}

func isBlobRequest(r *http.Request) bool     { return strings.Contains(r.URL.Path, "/blobs/") }
func isManifestRequest(r *http.Request) bool { return strings.Contains(r.URL.Path, "/manifests/") }
func isWriteRequest(r *http.Request) bool {
	return r.Method == http.MethodPut || r.Method == http.MethodPatch
}
func matchBoth(a, b func(*http.Request) bool) func(*http.Request) bool {
	return func(r *http.Request) bool { return a(r) && b(r) }
}

// blockAtPhase blocks the build at the start of a phase. It is for phases that have no I/O to block on.
func blockAtPhase(phase schema.Phase) func(*blockedBuild) func(schema.Progress) {
	return func(s *blockedBuild) func(schema.Progress) {
		s.commitModule(`{"site": {"kind": "archive", "path": "site"}}`, map[string]string{"site/x": "x"})
		s.OnPhase = func(p schema.Phase) {
			if p == phase {
				s.signalBlocked()
				<-s.cancelled
			}
		}
		return nil
	}
}

// cancelPoints lists the points at which the test cancels a build, by build phase. It omits the announce
// phase, which only sends the result; see TestCancelDuringAnnounceStillReportsBuilt.
var cancelPoints = map[schema.Phase]map[string]func(s *blockedBuild) func(schema.Progress){
	schema.PhaseClone: {
		"unresponsive git server": func(s *blockedBuild) func(schema.Progress) {
			url, requested := startHangingGitServer(s.t.(*testing.T))
			s.job.Repository = url
			go func() { <-requested; s.signalBlocked() }()
			return nil
		},
	},
	schema.PhaseRead: {
		"fetching the current manifest": func(s *blockedBuild) func(schema.Progress) {
			s.commitModule(`{"site": {"kind": "archive", "path": "site"}}`, map[string]string{"site/x": "x"})
			first := s.mustBuild(schema.Job{Repository: s.repo.URL()})
			s.job.Current = currentManifest(first)
			s.blockRegistry(isManifestRequest)
			return nil
		},
	},
	schema.PhasePlan: {"": blockAtPhase(schema.PhasePlan)},
	schema.PhaseBuild: {
		"archive": blockAtPhase(schema.PhaseBuild),
		"resolving an upstream image": func(s *blockedBuild) func(schema.Progress) {
			s.commitModule(fmt.Sprintf(`{"tiny": {"kind": "upstream", "reference": %q}}`, s.startBlockingUpstream(isManifestRequest)), nil)
			return nil
		},
		"pulling a base image": func(s *blockedBuild) func(schema.Progress) {
			s.withBuildKit()
			s.commitModule(`{"image": {"kind": "image", "dockerfile": "Dockerfile"}}`,
				map[string]string{"Dockerfile": "FROM " + s.startBlockingUpstream(isBlobRequest) + "\n"})
			return nil
		},
		"bundle with a local toolchain": func(s *blockedBuild) func(schema.Progress) {
			s.commitHangingBundle()
			return s.signalOnLogLine("compiling for long")
		},
	},
	schema.PhaseVerify: {"": blockAtPhase(schema.PhaseVerify)},
	schema.PhasePublish: {
		"uploading an archive": func(s *blockedBuild) func(schema.Progress) {
			s.commitModule(`{"site": {"kind": "archive", "path": "site"}}`, map[string]string{"site/x": strings.Repeat("x", 1<<20)})
			s.blockRegistry(matchBoth(isBlobRequest, isWriteRequest))
			return nil
		},
		"uploading the manifest": func(s *blockedBuild) func(schema.Progress) {
			s.commitModule(`{"site": {"kind": "archive", "path": "site"}}`, map[string]string{"site/x": "x"})
			s.blockRegistry(matchBoth(isManifestRequest, isWriteRequest))
			return nil
		},
		"mirroring an upstream image": func(s *blockedBuild) func(schema.Progress) {
			var publishing atomic.Bool
			s.OnPhase = func(p schema.Phase) { publishing.Store(p == schema.PhasePublish) }
			reference := s.startBlockingUpstream(func(r *http.Request) bool { return publishing.Load() && isBlobRequest(r) })
			s.commitModule(fmt.Sprintf(`{"tiny": {"kind": "upstream", "reference": %q}}`, reference), nil)
			return nil
		},
	},
}

// engineCancelPoints lists the cancellation scenarios that need a container engine. They run with each
// supported engine.
var engineCancelPoints = map[string]func(s *blockedBuild) func(schema.Progress){
	"bundle in a container": func(s *blockedBuild) func(schema.Progress) {
		s.Toolchains = s.containerToolchains(map[string]string{compile.Node: s.importFakeNodeJSImage()})
		if _, err := s.Toolchains[compile.Node].Version(s.t.Context()); err != nil {
			s.t.Fatal(err)
		}
		s.commitHangingBundle()
		return s.signalOnLogLine("compiling for long")
	},
}

// commitHangingBundle commits a Node bundle whose build script starts a detached child and then hangs.
func (s *blockedBuild) commitHangingBundle() {
	s.processMarker = fmt.Sprint(1_000_000_000 + time.Now().UnixNano()%1_000_000_000)
	s.commitModule(`{"prog": {"kind": "bundle", "path": "."}}`, shellProject.withFiles(projectFiles{
		"build.sh": "setsid sh -c 'echo compiling for long; exec sleep " + s.processMarker + " > /dev/null 2>&1' &\nsleep 3600\n",
	}))
}

func TestLongCancelInEachPhaseOnEachEngine(t *testing.T) {
	t.Parallel()
	for _, phase := range schema.Phases {
		if phase == schema.PhaseAnnounce {
			continue
		}
		if len(cancelPoints[phase]) == 0 {
			t.Errorf("no cancel point for phase %s", phase)
		}
		for name, setUp := range cancelPoints[phase] {
			t.Run(strings.TrimSpace(string(phase)+" "+name), func(t *testing.T) {
				t.Parallel()
				checkCancelledBuildCleansUp(t, newTestRig(t, "one", registrytest.Start(t)), phase, setUp)
			})
		}
	}
	for name, setUp := range engineCancelPoints {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testenv.EachEngine(t, func(t *testing.T, address string) {
				checkCancelledBuildCleansUp(t, newTestRig(t, "one", registrytest.Start(t)).withEngine(address), schema.PhaseBuild, setUp)
			})
		})
	}
}

// checkCancelledBuildCleansUp cancels a build at the point that setUp chooses, and checks that the build
// leaves nothing behind.
func checkCancelledBuildCleansUp(t *testing.T, r *testRig, phase schema.Phase, setUp func(*blockedBuild) func(schema.Progress)) {
	t.Helper()
	s := &blockedBuild{testRig: r, repo: testenv.Git(t), reached: make(chan struct{})}
	progress := setUp(s)
	if s.job.Repository == "" {
		s.job.Repository = s.repo.URL()
	}
	s.job.Schema, s.job.ID = schema.Version, "cancelled"
	before := listTagsAndUploads(t, s.registry.Dir)
	s.runAndCancel(phase, progress)
	s.assertNoLeftovers(before)
}

// runAndCancel starts the build and cancels it once it blocks.
func (s *blockedBuild) runAndCancel(phase schema.Phase, progress func(schema.Progress)) {
	t := s.t
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	s.cancelled = ctx.Done()
	results := make(chan schema.Result, 1)
	go func() { results <- s.Build(ctx, s.job, progress) }()
	select {
	case <-s.reached:
	case r := <-results:
		t.Fatalf("build finished with outcome %s before it was cancelled: %+v\n%s", r.Outcome, r.Error, r.Log)
	}
	cancel()
	result := <-results
	if result.Outcome != schema.OutcomeCancelled || result.Error.Reason != builder.ReasonCancelled || !strings.HasSuffix(result.Error.Message, string(phase)) {
		t.Errorf("outcome = %s (%+v), want cancelled in phase %s\n%s", result.Outcome, result.Error, phase, result.Log)
	}
}

// assertNoLeftovers checks that the cancelled build left nothing in the working directory, registry, process
// table or container engine.
func (s *blockedBuild) assertNoLeftovers(before []string) {
	t := s.t.(*testing.T)
	t.Helper()
	if left := listBuildDirs(t, s.testRig); len(left) > 0 {
		t.Errorf("directories left: %q", left)
	}
	if after := listTagsAndUploads(t, s.registry.Dir); !slices.Equal(before, after) {
		t.Errorf("registry content = %q, want %q", after, before)
	}
	if s.processMarker != "" {
		waitFor(t, "the build's processes to exit", func() bool { return !processExists(t, s.processMarker) })
	}
	if s.Engine != nil {
		for _, left := range s.listEngineObjects() {
			t.Errorf("left in the engine: %s", left)
		}
	}
}

// listTagsAndUploads lists the tags and unfinished uploads in a registry's storage directory.
func listTagsAndUploads(t *testing.T, dir string) (all []string) {
	t.Helper()
	_ = filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() && (strings.Contains(name, "/tags/") || strings.Contains(name, "/_uploads/")) {
			all = append(all, strings.TrimPrefix(name, dir))
		}
		return nil
	})
	return all
}

// waitFor polls until ok returns true.
func waitFor(t *testing.T, description string, ok func() bool) {
	t.Helper()
	testenv.Eventually(t, testenv.Timeout, description, ok)
}

// processExists reports whether any process has the given text in its command line.
func processExists(t *testing.T, word string) bool {
	t.Helper()
	found, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range found {
		line, err := os.ReadFile(name)
		if err == nil && bytes.Contains(line, []byte(word)) {
			return true
		}
	}
	return false
}

// listEngineObjects lists the builder's containers, volumes and images.
func (r *testRig) listEngineObjects() []string {
	r.t.Helper()
	return buildertest.Held(r.t, r.address, r.owner)
}
