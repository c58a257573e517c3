package host

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/mesh-control/mesh/reconcile/host/commands"
)

func TestCommandRunnerStartsOnceItsJournalOpens(t *testing.T) {
	config := commands.Config{Dir: filepath.Join(t.TempDir(), "commands"), Log: slog.New(slog.DiscardHandler)}
	if err := os.WriteFile(config.Dir, nil, 0o600); err != nil { // a file in place of the directory
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		if openCommandRunner(ctx, config) != nil {
			t.Fatal("the runner started without a journal")
		}
		time.AfterFunc(time.Hour, func() { _ = os.Remove(config.Dir) })
		if openCommandRunner(t.Context(), config) == nil {
			t.Error("the runner did not start after the file was removed")
		}
	})
}
