package main

import (
	"bytes"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/mesh-control/mesh/cmd/mesh/internal/server"
	"github.com/mesh-control/mesh/reconcile/api"
)

func TestSetupRefusesBadFlagsBeforeConnecting(t *testing.T) {
	t.Setenv("PATH", t.TempDir()) // without ssh
	for flags, want := range map[string]string{
		"--domain https://example.test":        "--domain",
		"--name ../other":                      "cannot name a context",
		"--join=":                              "needs the new node's name",
		"--join n2 --upgrade":                  "--join cannot be combined with --upgrade",
		"--upgrade --domain example.test":      "--upgrade cannot be combined with --domain",
		"--release testdata":                   "make packages",
		"--s3-region eu":                       "require --backup",
		"-y --acme-directory https://ca.test/": "--agree-tos",
	} {
		var out bytes.Buffer
		code := run(t.Context(), strings.Fields("setup root@server.test "+flags), strings.NewReader(""), &out, &out, func(string) string { return "" })
		if code != exitUsage || !strings.Contains(out.String(), want) {
			t.Errorf("%s: exit code %d with %q, want %d with %q", flags, code, &out, exitUsage, want)
		}
	}
}

func TestSetupConvertsAnInternationalDomain(t *testing.T) {
	t.Parallel()
	s := &serverSetup{app: &app{yes: true}, dir: "/srv/mesh", domain: "Bücher.Example"}
	const want = "xn--bcher-kva.example"
	if err := s.checkFlags(&cobra.Command{}, "root@server.test"); err != nil || s.domain != want {
		t.Errorf("domain = %q, %v; want %q", s.domain, err, want)
	}
}

func TestSetupJoinNeverReplacesAnotherMachine(t *testing.T) {
	t.Parallel()
	blank := server.State{Addresses: []string{"10.0.0.6"}}
	joined := server.State{Addresses: blank.Addresses, JoinedNode: server.Node{Name: "n2"}}
	foreign := joined
	foreign.JoinedNode.Fingerprint = "theirs"
	reported := api.Node{Name: "n2", Address: "10.0.0.6", LastReport: time.Now()}
	for name, c := range map[string]struct {
		machine server.State
		known   api.Node
		want    bool
	}{
		"a new node":               {blank, api.Node{}, true},
		"an interrupted join":      {blank, api.Node{Name: "n2", Address: "10.0.0.6"}, true},
		"a finished join":          {joined, reported, true},
		"a reinstalled machine":    {blank, reported, false},
		"a name that is taken":     {joined, api.Node{Name: "n2", Address: "10.0.0.7"}, false},
		"a node of another mesh":   {joined, api.Node{}, false},
		"its twin in another mesh": {foreign, reported, false},
		"a first server":           {server.State{Started: true}, api.Node{}, false},
	} {
		if err := checkJoinable(c.machine, "ours", "n2", c.known); (err == nil) != c.want {
			t.Errorf("%s: error = %v, want it allowed: %v", name, err, c.want)
		}
	}
}
