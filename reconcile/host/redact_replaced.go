package host

import (
	"maps"
	"slices"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/schema"
)

// A secret file changes without a new container or service log, so its old values can remain in logs that are redacted only when
// they are read. The host stores those values, still sealed, to redact them after a restart too.
const (
	replacedSecretsFile = "replaced-secrets.json"
	maxReplacedSecrets  = 20 // for each file
)

// loadReplacedSecrets returns the old values by resource ID.
func (rr *resourceResolver) loadReplacedSecrets() map[string][]schema.Sealed {
	replaced := map[string][]schema.Sealed{}
	_ = files.ReadJSON(rr.layout.statePath(replacedSecretsFile), &replaced) // absent until a secret is replaced
	return replaced
}

// recordReplacedSecrets stores the secret files that next replaces, and drops those of the modules that it lacks. The caller
// holds nodeState.acceptMu.
func (rr *resourceResolver) recordReplacedSecrets(next schema.Declaration) {
	current := rr.node.currentDeclaration()
	if current == nil {
		return
	}
	modules, kept := declaredModules(next), map[string]bool{}
	for _, r := range next.Resources {
		if r.Sealed != nil {
			kept[string(r.Sealed.Data)] = true
		}
	}
	replaced := rr.loadReplacedSecrets()
	before := len(replaced)
	maps.DeleteFunc(replaced, func(id string, _ []schema.Sealed) bool { return !modules[schema.ModuleOf(id)] })
	changed := len(replaced) != before
	for _, r := range current.Resources {
		if r.Sealed != nil && !kept[string(r.Sealed.Data)] && modules[schema.ModuleOf(r.ID)] {
			values := slices.Concat(replaced[r.ID], []schema.Sealed{*r.Sealed})
			replaced[r.ID], changed = values[max(0, len(values)-maxReplacedSecrets):], true
		}
	}
	if !changed {
		return
	}
	if err := files.WriteJSON(rr.layout.statePath(replacedSecretsFile), replaced); err != nil {
		rr.log.Warn("failed to store replaced secrets for redaction", "error", err)
	}
}

// declaredModules includes stopped modules, which may have no resources.
func declaredModules(d schema.Declaration) map[string]bool {
	modules := map[string]bool{}
	for module := range d.Modules {
		modules[module] = true
	}
	for _, r := range d.Resources {
		modules[schema.ModuleOf(r.ID)] = true
	}
	return modules
}
