package plan

import (
	"slices"

	"github.com/mesh-control/mesh/reconcile/api"
)

// Reason codes for a release that cannot start.
const (
	NodeNotReady     = "NodeNotReady"
	providerNotReady = "ProviderNotReady"
	databasePending  = "DatabasePending"
	tooFewMembers    = "TooFewMembers"
)

// Reason codes for a module that a push holds back.
const (
	// RolledBack holds a module whose pending version has failed before.
	RolledBack = "RolledBack"
	// NewerThanBackup holds a module that has a [KeptVersion].
	NewerThanBackup = "NewerThanBackup"

	dataBusy    = "DataBusy"
	dataAhead   = "DataAhead"
	dataDeleted = "DataDeleted"
	beingScaled = "BeingScaled"
	// awaitsProvider holds a consumer, whose desired state has the address of a provider's version that the push does not release.
	awaitsProvider = "AwaitsProvider"
	// awaitsConsumer holds a provider whose new address a consumer would not get.
	awaitsConsumer = "AwaitsConsumer"
	// awaitsSuccessor holds the removal of a module that another one replaces.
	awaitsSuccessor = "AwaitsSuccessor"
)

// NeedsAlert reports whether a hold neither ends by itself, nor has a cause with an event of its own.
func NeedsAlert(b api.Blocked) bool {
	return !slices.Contains([]string{RolledBack, beingScaled, dataBusy, awaitsProvider, awaitsConsumer, awaitsSuccessor}, b.Reason)
}
