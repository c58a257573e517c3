package bus

import (
	"slices"
	"strings"
)

// FeatureApplications is advertised by builders that use BuildKit. Older builders do not accept the build
// request and module.json fields that were introduced with it.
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

// Consumes reports whether the client uses this connection for consuming. Each client has a second one for
// publishing.
func (c Connection) Consumes() bool { return strings.HasSuffix(c.ClientName, " consume") }
