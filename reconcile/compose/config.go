package compose

import (
	"maps"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/schema"
)

// Variable is an entry of a module's config. Sealed is nil if Value is not secret.
type Variable struct {
	Name, Value string
	Sealed      *schema.Sealed
}

// reference returns the reference by which a host finds a secret value. No own secret has a colon in its name.
func (v Variable) reference() schema.Reference {
	return schema.Reference{Kind: schema.RefSecret, Name: "config:" + strings.ReplaceAll(v.Name, ".", ":")}
}

// ConfigOwner returns the key under which a config is stored.
func ConfigOwner(config api.ConfigRef) string {
	if config.Previews {
		return config.Module + " previews"
	}
	return config.Module
}

// PreviewOf returns the module that a module is a preview of, or "". A branch chooses its modules' names, so the two must
// also come from one repository.
func (m Mesh) PreviewOf(module string) string {
	environment := m.Environments[module]
	base := strings.TrimSuffix(module, "-"+environment.Name)
	if !environment.Preview || m.DataRepository(base) != environment.URL {
		return ""
	}
	return base
}

// ConfigOf returns the revision of the config that an assignment gets.
func (m Mesh) ConfigOf(a Assignment) api.ConfigRevision {
	if a.Config != nil {
		return *a.Config
	}
	revision := api.ConfigRevision{Own: m.Configs[a.Module]}
	if base := m.PreviewOf(a.Module); base != "" {
		revision.Previews = m.Configs[ConfigOwner(api.ConfigRef{Module: base, Previews: true})]
	}
	return revision
}

// withConfig returns an unexpanded resource with the module's config in its env.
func (e referenceExpander) withConfig(r schema.Resource) schema.Resource {
	config := e.input.Config[e.module]
	if len(config) == 0 || !r.RunsImage() {
		return r
	}
	env := make(map[string]string, len(r.Env)+len(config))
	maps.Copy(env, r.Env)
	for _, v := range config {
		switch name := r.Env[schema.EnvVMConfigPrefix] + v.Name; {
		case r.TakesFromMesh(v.Name):
		case v.Sealed == nil:
			env[name] = schema.Escape(v.Value)
		default:
			env[name], e.sealedValues[v.reference().SecretKey()] = v.reference().String(), *v.Sealed
		}
	}
	r.Env = env
	return r
}
