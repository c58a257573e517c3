package cli

import (
	"fmt"
	"strings"
	"testing"
)

func TestHelpListsAllExitCodes(t *testing.T) {
	for code, meaning := range map[int]string{
		ExitDone: "done", ExitFailed: "failed", ExitUsage: "usage error", ExitBehind: "behind or would change", ExitPartly: "partly failed",
		ExitBlocked: "blocked", ExitTimeout: "timed out but still running", ExitUnreachable: "unreachable", ExitInterrupted: "interrupted",
	} {
		if line := fmt.Sprintf(" %d %s", code, meaning); !strings.Contains(strings.ReplaceAll(ExitHelp, "\n", " "), line) {
			t.Errorf("help does not contain %q", line)
		}
	}
}
