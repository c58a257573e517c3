package planview

import (
	"fmt"
	"strings"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
)

var actionSymbols = map[string]string{"create": "+", "update": "~", "recreate": "±", "restart": "±", "retry": "±", "remove": "-"}

func printChanges(a *cli.App, indent string, changes []api.Change) {
	for _, c := range changes {
		line := fmt.Sprintf("%s%s %-9s %-9s %s  %s", indent, actionSymbols[c.Action], c.Action, c.Type, c.Resource, cli.ShortHashes(c.Detail))
		fmt.Fprintln(a.Stdout, strings.TrimRight(line, " "))
	}
}

// printPlanWarnings prints a plan's interruptions and warnings. They are shown even with --yes.
func printPlanWarnings(a *cli.App, node api.NodePlan) {
	var interrupted []string
	for _, change := range node.Changes {
		if change.Interrupts {
			interrupted = append(interrupted, change.Resource)
		}
	}
	if len(interrupted) > 0 {
		fmt.Fprintf(a.Stdout, "  interrupts: %s\n", strings.Join(interrupted, ", "))
	}
	for _, warning := range node.Warnings {
		fmt.Fprintf(a.Stdout, "  warning: %s\n", warning.Message)
		if warning.Remedy != "" {
			fmt.Fprintf(a.Stdout, "           %s\n", warning.Remedy)
		}
	}
}

// PrintHeldBackModules prints why each module is held back, and the remedy.
func PrintHeldBackModules(a *cli.App, blocked []api.Blocked) {
	for _, b := range blocked {
		fmt.Fprintf(a.Stdout, "  ! %s is held back: %s\n", b.Module, b.Message)
		if b.Remedy != "" {
			fmt.Fprintf(a.Stderr, "hint: %s\n", b.Remedy)
		}
	}
}
