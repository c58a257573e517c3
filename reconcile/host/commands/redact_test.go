package commands_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/host/commands"
)

func TestLogsAreRedacted(t *testing.T) {
	t.Parallel()
	log := filepath.Join(t.TempDir(), "log")
	if err := os.WriteFile(log, []byte("a canary\ntwo\nlines\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	machine := commands.Machine{
		ServiceLog: func(string) string { return log },
		Redact: func(_, text string) string {
			return strings.NewReplacer("canary", "*", "two\nlines", "*").Replace(text)
		},
	}
	if got, err := machine.Tail(t.Context(), "m/s", 10); err != nil || got != "a *\n*\n" {
		t.Errorf("Tail = %q, %v; want both secrets replaced", got, err)
	}
}
