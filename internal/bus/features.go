package bus

import (
	"slices"
	"strings"
)

// FeatureApplications is advertised by builders that use BuildKit. Builders without this feature reject the
// build request and module.json fields that were added along with BuildKit support.
const FeatureApplications = "applications"

// WithFeatures appends feature names to a connection name, for use as [Config.Name]. Features are advertised
// this way because it needs no broker permission and older controllers ignore it. The name also disappears
// with the connection, so a client that is rolled back stops advertising.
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
