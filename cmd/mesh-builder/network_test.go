package main

import (
	"bytes"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestSubmodulesFollowTheNetworkRules(t *testing.T) {
	lib := testenv.Git(t)
	lib.Write("index.html", "x")
	commit := lib.Commit("lib")
	var requests atomic.Int64
	libURL := lib.URLWithMiddleware(func(w http.ResponseWriter, _ *http.Request) http.ResponseWriter {
		requests.Add(1)
		return w
	})
	l := &builderFixture{repo: testenv.Git(t)}
	l.writeModule("m")
	l.repo.Write(".gitmodules", fmt.Sprintf("[submodule \"lib\"]\npath = m/site/lib\nurl = %s\n", libURL))
	l.repo.Run("add", "--all")
	l.repo.Run("update-index", "--add", "--cacheinfo", "160000,"+commit+",m/site/lib")
	l.repo.Run("commit", "--quiet", "--message", "a submodule")
	build := func(flags ...string) (int, string) {
		var out bytes.Buffer
		args := append([]string{"build", l.repo.URL(), "m", "--work", t.TempDir(), "--toolchain", "container"}, flags...)
		return run(t.Context(), args, &out, &out, nil), out.String()
	}

	if code, out := build("--network-deny", "192.0.2.0/24"); code != exitFailed || !strings.Contains(out, "network-allow") || requests.Load() != 0 {
		t.Errorf("exit code %d after %d requests to a loopback submodule, want %d, no request and the remedy\n%s", code, requests.Load(), exitFailed, out)
	}
	if code, out := build("--network-deny", "192.0.2.0/24", "--network-allow", libURL); code != exitOK {
		t.Errorf("exit code with --network-allow = %d, want %d\n%s", code, exitOK, out)
	}
	if code, out := build(); code != exitOK {
		t.Errorf("exit code without --network-deny = %d, want %d\n%s", code, exitOK, out)
	}
	if code, out := build("--network-deny", "10.0.0.0/33"); code != exitUsage {
		t.Errorf("exit code with an invalid --network-deny = %d, want %d\n%s", code, exitUsage, out)
	}
}

func TestServiceHasASourcePolicyWithoutNetworkDeny(t *testing.T) {
	t.Parallel()
	b, err := (&options{work: t.TempDir(), toolchain: "container"}).newBuilder(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	if b.SourcePolicy == nil {
		t.Error("SourcePolicy = nil, want the default rules")
	}
}
