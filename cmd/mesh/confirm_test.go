package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

// runAndAnswer runs a command whose standard input is a terminal, on which the answer is already typed.
func runAndAnswer(t *testing.T, o *operator, command, answer string) result {
	t.Helper()
	tty, keyboard := openTerminal(t)
	fmt.Fprintln(keyboard, answer)
	var stdout, stderr strings.Builder
	code := run(t.Context(), strings.Fields(command), tty, &stdout, &stderr, o.getenv)
	return result{t: t, command: "mesh " + command, code: code, stdout: stdout.String(), stderr: stderr.String()}
}

func TestConfirmationsFollowTheRisk(t *testing.T) {
	t.Parallel()
	const reached = "the change reached the controller"
	methods := []scriptedMethod{
		respond(api.BackupErase, api.BackupEraseOut{}),
		respond(api.ModuleRemove, api.ModuleRemoval{}),
		reject(api.OperationRemove, api.CodeConflict, reached),
		reject(api.NetworkAccessSet, api.CodeConflict, reached),
		reject(api.VolumeDiscard, api.CodeConflict, reached),
		reject(api.VolumeRemove, api.CodeConflict, reached),
		reject(api.DatabaseDrop, api.CodeConflict, reached),
		reject(api.EnvironmentRemove, api.CodeConflict, reached),
		reject(api.SecretRemove, api.CodeConflict, reached),
		reject(api.NodeForget, api.CodeConflict, reached),
	}
	const needsYes = "pass -y"
	for command, c := range map[string]struct{ accepts, declines, inScript string }{
		"network open":                           {"y", "", reached},
		"volume discard shop /tmp":               {"y", "n", reached},
		"rm shop":                                {"y", "n", needsYes},
		"env rm test --delete-data":              {"y", "n", needsYes},
		"rm shop --no-backup":                    {"shop", "y", needsYes},
		"env rm test --delete-data --no-backup":  {"test", "y", needsYes},
		"volume rm shop/a --node n1 --no-backup": {"shop", "y", needsYes},
		"database drop shop --no-backup":         {"shop", "y", needsYes},
		"secret rm shop key":                     {"shop", "", needsYes},
		"node forget n1":                         {"n1", "n2", needsYes},
	} {
		t.Run(command, func(t *testing.T) {
			o := scriptedController(t, methods...)
			mesh := "[lab at " + strings.TrimPrefix(o.file.URL, "https://") + "] "
			runAndAnswer(t, o, command, c.declines).wantExit(exitFailed).wantStderr(mesh, "nothing was changed")
			runAndAnswer(t, o, command, c.accepts).wantStderr(reached)
			runAndAnswer(t, o, command+" -y", c.declines).wantStderr(reached)
			o.run(strings.Fields(command)...).wantStderr(c.inScript)
			o.run(strings.Fields(command + " -y")...).wantStderr(reached)
		})
	}
	o := scriptedController(t, methods...)
	runAndAnswer(t, o, "backup erase shop", "y").wantExit(exitFailed).wantStderr("cannot be undone", "type shop:")
	runAndAnswer(t, o, "backup erase shop", "shop").wantExit(exitDone)
	runAndAnswer(t, o, "rm shop --delete-data -y", "y").wantExit(exitUsage).wantStderr("[lab at ", "type shop:")
	runAndAnswer(t, o, "network close", "n").wantStderr(reached)
}
