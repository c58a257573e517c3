package restic

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// A script replays restic's output, because a test cannot time the deletion of a file.
func TestBackUpPathToleratesOnlyVanishedFiles(t *testing.T) {
	dir := t.TempDir()
	t.Setenv("PATH", dir)
	for report, want := range map[string]string{
		`{"message_type":"error","error":{},"during":"archival","item":"gone"}`:                                                "<nil>",
		`{"message_type":"error","error":{"Op":"open","Path":"mesh-restic","Err":2},"during":"archival","item":"mesh-restic"}`: "<nil>",
		`{"message_type":"error","error":{"Op":"read","Path":"mesh-restic","Err":5},"during":"archival","item":"mesh-restic"}`: "cannot read mesh-restic: input/output error",
	} {
		script := fmt.Sprintf("#!/bin/sh\necho '%s' >&2\necho '{\"message_type\":\"summary\",\"snapshot_id\":\"345f81ce\"}'\nexit 3\n", report)
		if err := os.WriteFile(filepath.Join(dir, packagedName), []byte(script), 0o700); err != nil {
			t.Fatal(err)
		}
		if _, err := (Repository{}).BackUpPath(t.Context(), Labels{}, filepath.Join(dir, "data")); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("after %s: error = %v, want %s", report, err, want)
		}
	}
}

// replay puts a script in restic's place, for the output of other versions than the installed one.
func replay(t *testing.T, script string) {
	dir := t.TempDir()
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	if err := os.WriteFile(filepath.Join(dir, packagedName), []byte("#!/bin/sh\n"+script), 0o700); err != nil {
		t.Fatal(err)
	}
}

func TestFinalErrorIsUnwrappedAndClassifiedByExitCode(t *testing.T) {
	for code, subcommand := range map[int]string{1: "list", exitNoRepository: "snapshots"} {
		replay(t, fmt.Sprintf(`printf '%%s' '{"message_type":"exit_error","code":%d,"message":"Fatal: unable to open config file\nIs there a repository?"}' >&2
exit %[1]d`, code))
		_, err := Repository{}.Snapshots(t.Context(), "mesh")
		if errors.Is(err, ErrNoRepository) != (code == exitNoRepository) || !strings.Contains(fmt.Sprint(err), subcommand+": unable to open config file Is") {
			t.Errorf("exit code %d: error = %v, want the plain message", code, err)
		}
	}
}

func TestRetryWarningIsReportedAndExplainsAnInterruption(t *testing.T) {
	const warning = "Load(<key/ab12>, 0, 0) returned error, retrying after 1.2s: connection refused"
	replay(t, "echo '"+warning+"' >&2\nexec sleep 60")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	err := Repository{OnRetry: func(string) { cancel() }}.Restore(ctx, "latest", t.TempDir())
	if !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), warning) {
		t.Errorf("error = %v, want an interruption and %q", err, warning)
	}
}

func FuzzProblemLog(f *testing.F) {
	f.Add("Fatal: unable to open config file: stat repo/config: no such file or directory\nIs there a repository at the following location?\nrepo\n", 7)
	f.Add(`{"message_type":"error","error":{"Err":13},"item":"a"}`, 0)
	f.Fuzz(func(t *testing.T, output string, split int) {
		split = min(max(split, 0), len(output))
		explain := func(chunks ...string) string {
			var log problemLog
			w := lineWriter{onLine: log.add}
			for _, chunk := range chunks {
				_, _ = w.Write([]byte(chunk))
			}
			w.flush()
			return log.explain("backup", errors.New("exit status 1")).Error()
		}
		if whole, chunked := explain(output), explain(output[:split], output[split:]); whole != chunked {
			t.Errorf("error from two writes = %q, want %q", chunked, whole)
		}
	})
}
