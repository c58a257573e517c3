package bus

import (
	"slices"
	"strings"
)

// FeatureApplications is advertised by a builder that accepts the job and module.json fields
// that were added with BuildKit builds.
const FeatureApplications = "applications"

// WithFeatures returns a [Config.Name] that advertises features. A connection's name needs no
// broker permission, older controllers ignore it, and it ends with the process, so a client
// that is rolled back stops advertising.
func WithFeatures(name string, features ...string) string {
	return strings.Join(append([]string{name}, features...), " +")
}

// HasFeature reports whether the client advertised a feature with [WithFeatures].
func (c Connection) HasFeature(feature string) bool {
	return slices.Contains(strings.Fields(c.ClientName), "+"+feature)
}

// Consumes reports whether this is the consuming one of a client's two connections.
func (c Connection) Consumes() bool { return strings.HasSuffix(c.ClientName, " consume") }
