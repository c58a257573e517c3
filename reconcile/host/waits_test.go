package host_test

import (
	"maps"
	"time"

	"github.com/mesh-control/mesh/reconcile/host/internal/timing"
	"github.com/mesh-control/mesh/schema"
)

// extendTimeouts lets the tests pass on a machine that is many times slower than usual.
func extendTimeouts() {
	waits := &timing.Default
	waits.ProbeTimeout, waits.LoginWindow, waits.EventHistory = 20*time.Second, 2*time.Minute, time.Minute
	waits.Uptime = uptimeUnlessExiting(waits.Uptime(schema.Resource{}))
	waits.HealthWindow = 30 * time.Second // some tests wait for its end
	waits.ReturnWindow = 0
}

// exitMarker is the environment variable that [expectExit] sets.
const exitMarker = "TEST_EXPECTS_EXIT"

// expectExit marks a container or service that exits soon after it starts. The host waits for that exit however long
// it takes, instead of accepting the process after the usual uptime.
func expectExit(r schema.Resource) schema.Resource {
	env := map[string]string{exitMarker: "1"}
	maps.Copy(env, r.Env)
	r.Env = env
	return r
}

// uptimeUnlessExiting returns a [timing.Waits.Uptime] that requires uptime of all resources not marked by [expectExit].
func uptimeUnlessExiting(uptime time.Duration) func(schema.Resource) time.Duration {
	return func(r schema.Resource) time.Duration {
		if r.Env[exitMarker] != "" {
			return time.Hour
		}
		return uptime
	}
}
