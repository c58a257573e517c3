package appbackup

import (
	"context"
	"slices"

	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
)

// adviseOnIncomplete returns the remedy for a module that lacks some kinds of its data. Every refusal refers to it.
func adviseOnIncomplete(ctx context.Context, q extension.Queryer, module string, kinds []string) (string, error) {
	recovery, err := readProgress(ctx, q)
	if err != nil {
		return "", err
	}
	if slices.Contains(recovery.ContinuingModules(), module) {
		return "let the recovery restore it; if that waits for you, a warning backup.recovery says so", nil
	}
	adopt := "accept the data as it is with mesh backup adopt " + module
	current, err := readOptionalSettings(ctx, q)
	if err != nil {
		return "", err
	}
	states, err := readSavedStates(ctx, q, module)
	if err != nil {
		return "", err
	}
	switch {
	case len(states) == 0 && !current.hasTarget():
		return "the mesh has no backup target, so " + adopt, nil
	case len(states) == 0 && recovery.HasListedBackups(module):
		return "the recovery has found no backup of it, so " + adopt, nil
	}
	replicas, err := inventory.AssignmentsTo(ctx, q, module)
	if err != nil {
		return "", err
	}
	restore := "mesh backup restore " + module
	switch {
	case len(replicas) == 0:
		restore += " --to NODE"
	case len(kinds) == 1: // the other kind may be newer than any backup
		restore += " --only " + kinds[0]
	}
	return "run " + restore + ", or " + adopt, nil
}
