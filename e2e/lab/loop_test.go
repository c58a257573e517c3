package lab

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestLongLoopReleasesFifteenModulesDespiteTwoFailures(t *testing.T) {
	s := newSites(t, "fifteen")
	s.write("sdk/module.json", `{"name": "sdk", "artifacts": {"image": {"kind": "image", "dockerfile": "Dockerfile"}}}`)
	s.write("sdk/Dockerfile", "FROM busybox:1.35\nCOPY sdk /www/\n")
	s.write("sdk/sdk", "+sdk1")
	modules := s.usersOfSDK()
	s.install(modules...)
	for _, m := range modules {
		s.assertRuns(m, "one+sdk1")
	}
	defer s.requestRoutes(modules)()

	s.write("sdk/sdk", "+sdk2")
	failures := map[string]string{"hanging": api.ReleaseRolledBack, "migrating": api.ReleaseFailed}
	for _, m := range modules {
		m.page = "two"
		switch m.name {
		case "hanging":
			m.prelude = "sleep 9999"
			m.window = 20
		case "migrating":
			m.migration = "exit 1"
		}
		s.writeSite(m)
	}
	s.commitAll("Change every module")
	s.runMesh("build", "--behind")
	if code := s.meshExitCode("push", "--behind", "-y"); code != 4 {
		t.Errorf("exit code of the push = %d, want 4", code)
	}
	for _, m := range modules {
		if state, fails := failures[m.name]; fails {
			s.assertRuns(m, "one+sdk1")
			s.assertLaterReleases(m, []string{state}, []string{"failure"})
		} else {
			s.assertRuns(m, "two+sdk2")
			s.assertLaterReleases(m, []string{api.ReleaseSucceeded}, []string{"success"})
		}
	}

	s.runGit(s.work, "checkout", "HEAD~", "--", "hanging", "migrating")
	s.commitAll("Revert two modules")
	s.runMesh("build", "--behind")
	s.runMesh("push", "--behind", "-y")
	s.runMesh("behind", "--exit-code")
	for _, m := range modules {
		if state, failed := failures[m.name]; failed {
			s.assertRuns(m, "one+sdk2")
			s.assertLaterReleases(m, []string{state, api.ReleaseSucceeded}, []string{"failure", "success"})
		} else {
			s.assertLaterReleases(m, []string{api.ReleaseSucceeded}, []string{"success"})
		}
	}
}

// usersOfSDK returns 14 modules that are built on the image of the module sdk.
func (s sites) usersOfSDK() []site {
	modules := []site{
		{name: "phonebook", nodes: s.nodes[1:2], provides: "numbers"},
		{name: "caller", nodes: s.nodes, requires: "numbers", migration: "exit 0"},
		{name: "hanging", nodes: s.nodes},
		{name: "migrating", nodes: s.nodes[1:], migration: "exit 0"},
	}
	for i := range 10 {
		modules = append(modules, site{name: fmt.Sprint("site", i), nodes: s.nodes[i%3 : i%3+1]})
	}
	for i := range modules {
		modules[i].page = "one"
		modules[i].from = "registry.mesh/modules/sdk/image"
	}
	return modules
}

// assertRuns checks the page and the base image of each replica.
func (s sites) assertRuns(module site, want string) {
	s.Helper()
	for _, m := range module.nodes {
		var got string
		if module.provides != "" {
			got = s.runMesh("exec", module.name+"/server", "--node", m.Name, "--", "cat", "/www/index.html", "/www/sdk")
		} else {
			got = s.awaitFile(m, module.name, "/") + s.awaitFile(m, module.name, "/sdk")
		}
		if got != want {
			s.Errorf("%s on %s serves %q, want %q", module.name, m.Name, got, want)
		}
	}
}

// assertLaterReleases checks the releases and alerts that have followed those of the installation.
func (s sites) assertLaterReleases(module site, wantStates, wantAlerts []string) {
	s.Helper()
	var states []string
	for _, r := range s.awaitHistory(module.name) {
		states = append(states, r.State)
	}
	if want := append([]string{api.ReleaseSucceeded}, wantStates...); !slices.Equal(states, want) {
		s.Errorf("releases of %s = %q, want %q", module.name, states, want)
	}
	if got, want := s.inbox.alerts(module.name), append([]string{"success"}, wantAlerts...); !slices.Equal(got, want) {
		s.Errorf("alerts about %s = %q, want %q", module.name, got, want)
	}
}

// requestRoutes requests each route through the ingresses in turn, until stop is called. No request may fail.
func (s sites) requestRoutes(modules []site) (stop func()) {
	routed := slices.DeleteFunc(slices.Clone(modules), func(m site) bool { return m.provides != "" })
	for _, module := range routed {
		for _, m := range s.nodes {
			s.awaitFile(m, module.name, "/")
		}
	}
	ctx, cancel := context.WithCancel(s.Context())
	var clients sync.WaitGroup
	for _, module := range routed {
		clients.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				if _, err := s.get(s.nodes[i%len(s.nodes)], module.name, "/"); err != nil {
					s.Errorf("%s: %v", time.Now().Format(time.StampMilli), err)
					return
				}
				time.Sleep(500 * time.Millisecond) // sets the request rate
			}
		})
	}
	return func() {
		cancel()
		clients.Wait()
	}
}
