package effects

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/project/sopsfile"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Releases before 0.6 read a SOPS file as a clear env file, so a container could get ciphertext as its password.

// ModulesWithCiphertext returns the sorted modules that pass ciphertext to a container. A secret value is sealed, but the
// variable sops_mac shows that the whole file was read.
func ModulesWithCiphertext(d *schema.Declaration) []string {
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

// CiphertextWarning explains a result of [ModulesWithCiphertext].
func CiphertextWarning(module, node string) api.PlanWarning {
	return api.PlanWarning{
		Module:  module,
		Message: fmt.Sprintf("%s runs on %s with SOPS ciphertext in its environment; a database may have been created with that as its password", module, node),
		Remedy: fmt.Sprintf("set the real password in the database, store the file with mesh config import %s FILE, "+
			"unset any sops_ variables, and deploy a new commit", module),
	}
}

// ciphertextWarnings warns of each module that runs with ciphertext and is about to change.
func ciphertextWarnings(before *schema.Declaration, changes []api.Change) (warnings []api.PlanWarning) {
	for _, module := range ModulesWithCiphertext(before) {
		if slices.ContainsFunc(changes, func(c api.Change) bool { return schema.ModuleOf(c.Resource) == module }) {
			warnings = append(warnings, CiphertextWarning(module, before.Node))
		}
	}
	return warnings
}
