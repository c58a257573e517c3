package genesis

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/backup"
	"github.com/mesh-control/mesh/reconcile/backup/archive"
)

// report says what is there again and what is not, with what brings it.
func (r *Restorer) report() {
	say := func(format string, arguments ...any) { fmt.Fprintf(r.Out, format+"\n", arguments...) }
	say("\nmesh %s goes on at %s, as it was %s", r.Mesh, r.controllerURL(), r.backup.Made.UTC().Format(time.RFC3339))
	say("restored  database, keys, identity of %s; %s", r.Node, strings.Join(names(r.backup.Held), ", "))
	if len(r.backup.Rebuilt) > 0 {
		say("rebuild   %s: mesh build --behind, then mesh push --behind", strings.Join(names(r.backup.Rebuilt), ", "))
	}
	if len(r.backup.Included) > 0 {
		say("images    %s: restored; mesh push --behind starts them", strings.Join(names(r.backup.Included), ", "))
	}
	served := map[string]bool{}
	for _, m := range slices.Concat(r.backup.Rebuilt, r.backup.Included) {
		if rest, ok := strings.CutPrefix(m.Repository, r.gitURLBefore()+"/"); ok && rest != "mesh.git" {
			served[rest] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(served)) {
		say("push      the repository %s was on the machine that is gone: put a clone in %s (git clone --bare)", name, r.layout().machine(repositories))
	}
	if others := slices.DeleteFunc(slices.Clone(r.backup.Nodes), func(name string) bool { return name == r.Node }); len(others) > 0 {
		if r.Address == r.backup.Address {
			say("nodes     %s find the mesh by themselves, at the address it had, within a minute or two", strings.Join(others, ", "))
		} else {
			say("nodes     %s look for the mesh at %s, and it is at %s: give this machine the old address as well, or join each again (mesh node invite NODE --rejoin)",
				strings.Join(others, ", "), r.backup.Address, r.Address)
		}
	}
	say("data      what modules kept on %s is not in a backup of the mesh", r.Node)
}

// reportMissing lists the mapped images and pinned releases that were not restored.
func (r *Restorer) reportMissing(ctx context.Context) error {
	client := r.client()
	defer client.Close()
	if len(r.backup.Mappings) > 0 { // an older controller has neither this list nor the method
		now, err := api.ImageMappings.Do(ctx, client, api.None{})
		if err != nil {
			return err
		}
		for _, name := range r.backup.Mappings {
			if !slices.ContainsFunc(now.Mappings, func(m api.ImageMapping) bool { return m.Name == name }) {
				fmt.Fprintf(r.Out, "missing   the mapped image %s; before building, run: mesh registry import PATH %s\n", name, name)
			}
		}
	}
	check, err := api.SystemSelfCheck.Do(ctx, client, api.None{})
	for _, finding := range check.Findings {
		if finding.Check == backup.CheckMissingPin {
			fmt.Fprintf(r.Out, "missing   %s: %s\n", finding.Message, finding.Fix)
		}
	}
	return err
}

func names(modules []archive.Module) []string {
	out := make([]string, len(modules))
	for i, m := range modules {
		out[i] = m.Module
	}
	return out
}
