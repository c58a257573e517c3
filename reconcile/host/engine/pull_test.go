package engine

import (
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

func TestPullNamesZstdOnAnOldDocker(t *testing.T) {
	for version, want := range map[string]bool{"20.10.24+dfsg1": true, "26.1.5": false} {
		socket := filepath.Join(t.TempDir(), "s")
		listener, err := net.Listen("unix", socket)
		if err != nil {
			t.Fatal(err)
		}
		defer listener.Close()
		go http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Api-Version", "1.41")
			fmt.Fprintf(w, `{"Version": %q, "errorDetail": {"message": "failed to register layer: archive/tar: invalid tar header"}}`, version)
		}))
		e, err := Open("unix://" + socket)
		if err != nil {
			t.Fatal(err)
		}
		defer e.Close()
		if err := e.Pull(t.Context(), "example.org/app:1"); err == nil || strings.Contains(err.Error(), "zstd") != want {
			t.Errorf("Docker %s: err = %v, want zstd named: %t", version, err, want)
		}
	}
}

func TestPullIsRepeatedIfPodmanLosesALayer(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	var pulls atomic.Int32
	go http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.41")
		if r.Method == http.MethodPost && pulls.Add(1) == 1 {
			fmt.Fprint(w, `{"errorDetail": {"message": "committing the finished image: creating image: layer not known"}}`)
		}
	}))
	e, err := Open("unix://" + socket)
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	if err := e.Pull(t.Context(), "example.org/app:1"); err != nil {
		t.Fatal(err)
	}
	if got := pulls.Load(); got != 2 {
		t.Errorf("pulls = %d, want 2", got)
	}
}
