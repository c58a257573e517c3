package bus

import (
	"slices"
	"strings"
)

// FeatureApplications is advertised by builders that use BuildKit. BuildKit support added new fields to build
// requests and to module.json, and builders without this feature reject those fields.
const FeatureApplications = "applications"

// WithFeatures appends the features that a client supports to its broker connection name, for use as
// [Config.Name].
//
// Setting a connection name needs no broker permission, and older controllers ignore the suffix. The name
// also lasts only as long as the connection, so no stale feature list remains if the client is downgraded.
func WithFeatures(name string, features ...string) string {
	return strings.Join(append([]string{name}, features...), " +")
}

// HasFeature reports whether the client advertised a feature with [WithFeatures].
func (c Connection) HasFeature(feature string) bool {
	return slices.Contains(strings.Fields(c.ClientName), "+"+feature)
}

// Consumes reports whether c is a client's consuming connection. Each client opens two connections: one to
// consume and one to publish.
func (c Connection) Consumes() bool { return strings.HasSuffix(c.ClientName, " consume") }
