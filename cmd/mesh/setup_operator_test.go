package main

import (
	"io"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/cmd/mesh/internal/contexts"
	"github.com/mesh-control/mesh/cmd/mesh/internal/server"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func TestSetupGivesEachWorkstationItsOwnOperator(t *testing.T) {
	m := newMesh(t)
	setUp := func(store contexts.Store, file apiclient.ContextFile) (operator string) {
		s := &serverSetup{app: &app{stderr: io.Discard}, name: "lab", server: &server.Server{State: server.State{Operator: m.file}}, client: apiclient.New(file)}
		if err := s.saveOwnContext(t.Context(), store, &file); err != nil {
			t.Fatal(err)
		}
		defer s.client.Close()
		access, err := api.SystemAccess.Do(t.Context(), s.client, api.AccessIn{})
		if err != nil {
			t.Fatal(err)
		}
		return access.Name
	}
	laptop, desktop := contexts.Store(t.TempDir()), contexts.Store(t.TempDir())
	first := setUp(laptop, m.file)
	if second := setUp(desktop, m.file); second != first+"-2" {
		t.Errorf("the second operator = %s, want %s-2", second, first)
	}
	stored, err := apiclient.ReadContext(laptop.Path("lab"))
	if err != nil {
		t.Fatal(err)
	}
	if again := setUp(laptop, stored); again != first {
		t.Errorf("the operator of a repeated setup = %s, want %s", again, first)
	}
	m.run("--context", desktop.Path("lab"), "operator", "rm", first, "-y").wantExit(exitDone)
	m.run("--context", laptop.Path("lab"), "node", "ls").wantExit(exitFailed).wantStderr("unknown or expired token")
	m.run("--context", desktop.Path("lab"), "node", "ls").wantExit(exitDone)
}

func TestWorkstationName(t *testing.T) {
	long := strings.Repeat("a", 99)
	for name, c := range map[string]struct{ login, host, want string }{
		"macOS":      {"ada", "Adas-MacBook.local", "ada@adas-macbook"},
		"Windows":    {`CORP\Ada Lovelace`, "PC7", "ada-lovelace@pc7"},
		"no letters": {"1000", "計算機", "admin@workstation"},
		"long names": {long, long, long[:24] + "@" + long[:32]},
	} {
		t.Run(name, func(t *testing.T) {
			if got := workstationName(c.login, c.host); got != c.want {
				t.Errorf("name = %q, want %q", got, c.want)
			}
		})
	}
}
