package delivery

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/sopsfile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

// Releases before 0.6 read a SOPS file as a clear env file, so a container could get ciphertext as its password.

// modulesWithCiphertext returns the sorted modules that pass ciphertext to a container. A secret value is sealed, but the
// variable sops_mac shows that the whole file was read.
func modulesWithCiphertext(d *schema.Declaration) []string {
	if d == nil {
		return nil
	}
	modules := map[string]bool{}
	for _, r := range d.Resources {
		for name, value := range r.Env {
			if name == "sops_mac" || strings.Contains(value, sopsfile.CiphertextPrefix) {
				modules[schema.ModuleOf(r.ID)] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(modules))
}

func ciphertextWarning(module, node string) api.PlanWarning {
	return api.PlanWarning{
		Module:  module,
		Message: fmt.Sprintf("%s runs on %s with SOPS ciphertext in its environment; a database may have been created with that as its password", module, node),
		Remedy: fmt.Sprintf("set the real password in the database, store the file with mesh config import %s FILE, "+
			"unset any sops_ variables, and deploy a new commit", module),
	}
}

// ciphertextWarnings warns of each module that runs with ciphertext and is about to change.
func ciphertextWarnings(before *schema.Declaration, changes []api.Change) (warnings []api.PlanWarning) {
	for _, module := range modulesWithCiphertext(before) {
		if slices.ContainsFunc(changes, func(c api.Change) bool { return schema.ModuleOf(c.Resource) == module }) {
			warnings = append(warnings, ciphertextWarning(module, before.Node))
		}
	}
	return warnings
}

// findCiphertext returns a finding for each module that runs with ciphertext. Declarations are large, so it reads only one for
// each pushed manifest.
func findCiphertext(ctx context.Context, q inventory.Queryer, statuses []nodeStatus) (findings []api.Finding, _ error) {
	nodeByManifest := map[string]string{}
	for _, status := range statuses {
		for _, digest := range status.PushedModules {
			nodeByManifest[digest] = status.Name
		}
	}
	nodes := slices.Compact(slices.Sorted(maps.Values(nodeByManifest)))
	pushed, err := ReadPushedBriefly(ctx, q, nodes)
	if err != nil {
		return nil, err
	}
	reported := map[string]bool{}
	for _, node := range nodes {
		for _, module := range modulesWithCiphertext(pushed[node].declaration()) {
			if reported[module] {
				continue
			}
			reported[module] = true
			warning := ciphertextWarning(module, node)
			findings = append(findings, api.Finding{
				Check: "delivery.ciphertext", Severity: extension.SeverityWarning, Message: warning.Message, Fix: warning.Remedy,
			})
		}
	}
	return findings, nil
}
