package schema

import (
	"encoding/json"
	"regexp"
	"slices"
)

var routeReferencePattern = regexp.MustCompile(`[^$]\$\{route\.`)

// LaunchFields lists the module.json fields set in m that Mesh's second release did not have. A builder from that release
// would reject them.
func (m *Module) LaunchFields() []string {
	var names fieldNames
	names.addFieldIfUsed("requires.extensions", slices.ContainsFunc(m.Requires, func(r Requirement) bool { return r.Extensions != nil }))
	for _, a := range m.Artifacts {
		names.addFieldIfUsed("static sites", a.Language == "static" || a.Output != "" || a.Fallback != "")
	}
	for _, r := range m.Resources {
		names.addFieldIfUsed("routes without a host", slices.ContainsFunc(r.Routes, func(route Route) bool { return route.Host == "" }))
	}
	names.addFieldIfUsed("compose", m.Compose != nil)
	for _, s := range m.OwnSecrets {
		names.addFieldIfUsed("own-secrets.format", s.Format != "")
	}
	text, _ := json.Marshal(m) // a parsed module can be encoded
	names.addFieldIfUsed("references to the route", routeReferencePattern.Match(text))
	slices.Sort(names)
	return names
}
