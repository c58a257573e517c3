// Package timing holds the host's delays and timeouts, so that tests can shorten those that they would wait out and
// extend those that a busy machine would exceed.
package timing

import (
	"time"

	"github.com/mesh-control/mesh/schema"
)

// Waits are the delays and timeouts that neither the host's configuration nor a declaration sets.
type Waits struct {
	// Poll is how often the host checks the machine when no event signals a change.
	Poll time.Duration
	// Debounce is the pause after an event, so that a burst of events causes only one turn.
	Debounce time.Duration
	// FirstRetry and MaxRetry bound the exponential backoff after a failed update.
	FirstRetry, MaxRetry time.Duration
	// EngineReconnect is the pause after the container engine's event stream has closed.
	EngineReconnect time.Duration
	// Prefetch is how often the host checks that cached images still exist, since other tools may remove them. It also
	// caps the backoff after a failed pull, which starts at FirstRetry.
	Prefetch time.Duration
	// YieldAfter is how long a module's update may wait for a run-once container before the modules that may rely on it are
	// allowed to start.
	YieldAfter time.Duration
	// SlotLease is how long a download or a container's start counts towards the limit on such work.
	SlotLease time.Duration
	// LongWait is how long a module waits before the host reports the reason.
	LongWait time.Duration
	// Confirmation is how long the modules with data wait after a boot, if nobody says whether that data is current.
	Confirmation time.Duration

	// Uptime returns how long a new container or service must run without a crash to count as started.
	Uptime func(schema.Resource) time.Duration
	// HealthWindow is how long a new process may take to pass its health check, unless the module declares that. A crash fails at once.
	HealthWindow time.Duration
	// ReturnWindow is the least such time for a version that has worked before, because a rollback has nothing to return to.
	ReturnWindow time.Duration
	// HoldRelease is how long after its start a version that answers worse than a stopped one gets the held requests. The ingress
	// holds them for a minute.
	HoldRelease time.Duration
	// ProbeTimeout limits a health check that declares no timeout, and the engine requests that a report needs.
	ProbeTimeout time.Duration
	// Recheck is the time between the checks of a container whose last check failed.
	Recheck time.Duration
	// LoginWindow is how long a provider, such as a database on another node, may take to create the account for a
	// newly issued credential.
	LoginWindow time.Duration
	// PeerGrace is how long a container may keep crashing if it can start before a container that it needs is ready.
	PeerGrace time.Duration
	// FirstRunOnceRetry and MaxRunOnceRetry bound the exponential backoff after a run-once container has failed during
	// its grace period.
	FirstRunOnceRetry, MaxRunOnceRetry time.Duration
	// JobStartGrace is how long the engine gets to finish a start that a killed host may have requested.
	JobStartGrace time.Duration

	// FirstRestart and MaxRestart bound the exponential backoff after a service has exited.
	FirstRestart, MaxRestart time.Duration
	// StableAfter is how long a service must run for that backoff to be reset.
	StableAfter time.Duration

	// RecoveredAfter is how long a container or service that kept crashing must run before the host stops reporting that.
	RecoveredAfter time.Duration

	// EventHistory limits the search for a container's exits and their causes in the engine's past events.
	EventHistory time.Duration
}

// Default holds the waits of every host, supervisor and engine client. Only TestMain may change it; a test gives its
// own host or supervisor a copy.
var Default = Waits{
	Poll:            10 * time.Second,
	Debounce:        100 * time.Millisecond,
	FirstRetry:      3 * time.Second,
	MaxRetry:        time.Minute,
	EngineReconnect: 2 * time.Second,
	Prefetch:        10 * time.Minute,
	YieldAfter:      10 * time.Second,
	SlotLease:       30 * time.Second,
	LongWait:        2 * time.Second,
	Confirmation:    time.Minute,

	Uptime:            func(schema.Resource) time.Duration { return 1200 * time.Millisecond },
	HealthWindow:      2 * time.Minute,
	ReturnWindow:      2 * time.Minute,
	HoldRelease:       45 * time.Second,
	ProbeTimeout:      3 * time.Second,
	Recheck:           time.Second,
	LoginWindow:       time.Minute,
	PeerGrace:         30 * time.Second,
	FirstRunOnceRetry: 2 * time.Second,
	MaxRunOnceRetry:   15 * time.Second,
	JobStartGrace:     5 * time.Second,

	FirstRestart: 200 * time.Millisecond,
	MaxRestart:   30 * time.Second,
	StableAfter:  10 * time.Second,

	RecoveredAfter: 5 * time.Minute,

	EventHistory: 5 * time.Second,
}
