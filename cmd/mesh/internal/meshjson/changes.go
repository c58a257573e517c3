// Package meshjson reads a mesh.json with its encrypted values, and prints the changes that it makes.
package meshjson

import (
	"fmt"
	"strings"

	"github.com/mesh-control/mesh/cmd/mesh/internal/cli"
	"github.com/mesh-control/mesh/reconcile/api"
)

// ApplyQuestion returns the prompt that confirms a plan of mesh.json.
func ApplyQuestion(plan api.StateOut, prune bool) string {
	if _, _, removed := CountMeshJSONChanges(plan); prune && removed > 0 {
		return fmt.Sprintf("apply this, with %s?", cli.Pluralize(removed, "removal"))
	}
	return "apply this?"
}

// CountMeshJSONChanges counts a plan's changes by their action.
func CountMeshJSONChanges(plan api.StateOut) (added, changed, removed int) {
	for _, c := range plan.Changes {
		switch c.Action {
		case api.StateAdd:
			added++
		case api.StateRemove:
			removed++
		default:
			changed++
		}
	}
	return added, changed, removed
}

// StateMarks has the symbol that is printed for each action.
var StateMarks = map[string]string{api.StateAdd: "+", api.StateUpdate: "~", api.StateRemove: "-"}

// PrintStateChange prints one change after the given symbol.
func PrintStateChange(a *cli.App, mark string, c api.StateChange) {
	line := fmt.Sprintf("  %s %-10s  %s  %s", mark, c.Kind, c.Name, c.Detail)
	fmt.Fprintln(a.Stdout, strings.TrimRight(strings.ReplaceAll(line, "\n", `\n`), " "))
}

// PrintMeshJSONChanges prints the changes that applying a mesh.json makes.
func PrintMeshJSONChanges(a *cli.App, plan api.StateOut, prune bool) {
	if plan.Commit != "" {
		fmt.Fprintln(a.Stdout, "mesh.json at commit", cli.ShortID(plan.Commit))
	}
	for _, c := range plan.Changes {
		if c.Reverts {
			c.Detail = strings.TrimSpace(c.Detail + "  [reverts a change made outside the file]")
		}
		PrintStateChange(a, StateMarks[c.Action], c)
	}
	for _, c := range plan.Waiting {
		c.Detail = "not applied: " + c.Detail
		PrintStateChange(a, "!", c)
	}
	if prune {
		for _, c := range plan.Kept {
			c.Detail = "not pruned: " + c.Detail
			PrintStateChange(a, "=", c)
		}
	}
	if len(plan.Changes)+len(plan.Waiting) == 0 {
		fmt.Fprintln(a.Stdout, "the mesh matches the document")
		return
	}
	for _, note := range plan.Notes {
		fmt.Fprintln(a.Stdout, "    "+note)
	}
	added, changed, removed := CountMeshJSONChanges(plan)
	left := ""
	if removed > 0 && !prune {
		left = " (only with --prune)"
	}
	fmt.Fprintf(a.Stdout, "%d to add, %d to change, %d to remove%s\n", added, changed, removed, left)
}

// DiffersFromMeshJSON reports whether the mesh's configuration differs from the mesh.json selected with `mesh
// repo state`.
func DiffersFromMeshJSON(w *api.StateWatched) bool { return w != nil && w.Differences > 0 }

// PrintMeshJSONDifferences prints how the mesh differs from the mesh.json selected with mesh repo state.
func PrintMeshJSONDifferences(a *cli.App, w *api.StateWatched) {
	if w == nil {
		return
	}
	document := "mesh.json of " + w.Repository
	switch {
	case w.Error != "":
		fmt.Fprintf(a.Stderr, "%s cannot be applied: %s\n", document, cli.FirstLine(w.Error))
	case w.Differences > 0:
		advice := "mesh apply --behind shows and applies them"
		if w.Removals > 0 {
			advice += ", but needs --prune for " + cli.Pluralize(w.Removals, "removal")
		}
		fmt.Fprintf(a.Stdout, "%s at %s: %s; %s\n", document, cli.ShortID(w.Commit), cli.Pluralize(w.Differences, "difference"), advice)
	default:
		fmt.Fprintf(a.Stdout, "%s at %s: no differences\n", document, cli.ShortID(w.Commit))
	}
	for _, url := range w.Unused {
		fmt.Fprintf(a.Stderr, "mesh.json of %s is ignored: the mesh uses the one in %s\n", url, w.Repository)
	}
}
