package main

import (
	"io"
	"testing"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/cmd/mesh/internal/commands/machines"
	"github.com/mesh-control/mesh/cmd/mesh/internal/contexts"
	"github.com/mesh-control/mesh/cmd/mesh/internal/server"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
)

func TestSetupGivesEachWorkstationItsOwnOperator(t *testing.T) {
	m := newMesh(t)
	setUp := func(store contexts.Store, file apiclient.ContextFile) (operator string) {
		s := &machines.ServerSetup{App: &cli.App{Stderr: io.Discard}, Name: "lab", Server: &server.Server{Operator: m.file}, Client: apiclient.New(file)}
		if err := s.SaveOwnContext(t.Context(), store, &file); err != nil {
			t.Fatal(err)
		}
		defer s.Client.Close()
		access, err := api.SystemAccess.Do(t.Context(), s.Client, api.AccessIn{})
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
