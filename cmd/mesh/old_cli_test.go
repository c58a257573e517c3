package main

import (
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

func TestOldCLIGetsOneMessageAndChangesNothing(t *testing.T) {
	m := newMeshWithShop(t)
	handler := m.Handler()
	sending := func(userAgent string) *operator {
		return newOperator(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			r.Header.Set("User-Agent", userAgent)
			handler.ServeHTTP(w, r)
		})).with(func(file *apiclient.ContextFile) { file.Token = m.file.Token })
	}
	before := m.mustRun("export").stdout
	for _, userAgent := range []string{"Go-http-client/1.1", "Go-http-client/2.0", api.UserAgentCLI + strconv.Itoa(schema.Protocol-1)} {
		old := sending(userAgent)
		for _, line := range []string{"status", "config set shop A=b", "build --behind", "push --behind -y", "rm shop -y", "port-forward shop 0:80"} {
			got := old.run(strings.Fields(line)...).wantExit(exitFailed).
				wantStderr("this program is of an earlier release than the controller", "hint: install the mesh CLI of the controller's release")
			if lines := strings.Count(got.stderr, "\n"); lines != 3 || got.stdout != "" {
				t.Errorf("%s, %s: output = %q and %q, want only the message and its two hints", userAgent, line, got.stdout, got.stderr)
			}
		}
		old.run("version").wantExit(exitDone).wantStdout("controller ")
		old.with(func(file *apiclient.ContextFile) { file.Token = "wrong" }).run("status").wantStderr("unknown or expired token")
	}
	if after := m.mustRun("export").stdout; after != before {
		t.Errorf("export = %s, want %s", after, before)
	}

	others := []string{"", "curl/8.14.1", "python-requests/2.32", api.UserAgentLibrary, api.UserAgentCLI + strconv.Itoa(schema.Protocol+1)}
	for i, userAgent := range others {
		sending(userAgent).run("config", "set", "shop", "V"+strconv.Itoa(i)+"=b").wantExit(exitDone)
	}
}

func TestOldHostCanStillCallOpenMethods(t *testing.T) {
	handler := newMesh(t).Handler()
	o := newOperator(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Header.Set("User-Agent", "Go-http-client/2.0")
		handler.ServeHTTP(w, r)
	}))
	client := apiclient.New(o.file)
	defer client.Close()
	if _, err := api.NodeJoin.Do(t.Context(), client, api.NodeJoinIn{}); err == nil || api.HasCode(err, api.CodeUnsupported) {
		t.Errorf("error of an empty join = %v, want that of the method itself", err)
	}
}

func TestCLIAndLibraryNameThemselves(t *testing.T) {
	t.Parallel()
	var sent atomic.Value
	o := newOperator(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		sent.Store(r.UserAgent())
		_, _ = w.Write([]byte("{}"))
	}))
	o.run("version").wantExit(exitDone)
	if got, want := sent.Load(), "mesh-cli/"+strconv.Itoa(schema.Protocol); got != want {
		t.Errorf("User-Agent of the CLI = %q, want %q", got, want)
	}
	client := apiclient.New(o.file)
	defer client.Close()
	if _, err := api.SystemVersion.Do(t.Context(), client, api.None{}); err != nil {
		t.Fatal(err)
	}
	if got, want := sent.Load(), "mesh-apiclient"; got != want {
		t.Errorf("User-Agent of the library = %q, want %q", got, want)
	}
}
