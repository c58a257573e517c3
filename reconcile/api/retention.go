package api

import "time"

// Default retention settings.
const (
	DefaultKeep  = 5
	DefaultGrace = 7 * 24 * time.Hour
)

// RegistryPlanIn requests a plan for deleting unreferenced registry content.
type RegistryPlanIn struct {
	ID      string `json:"id,omitempty"`      // ID of an earlier request; the call then waits up to 10 s for that plan instead
	Keep    int    `json:"keep,omitempty"`    // number of recent manifests to keep per module; at least 1
	Grace   int64  `json:"grace,omitempty"`   // seconds to keep content after it becomes unreferenced
	Carried bool   `json:"carried,omitempty"` // also delete imported images that no longer have a tag
}

// RegistryRetainIn is a request to carry out a planned registry cleanup. The call starts the cleanup unless
// it is already running, and then waits up to 10 s for progress.
type RegistryRetainIn struct {
	ID string `json:"id"` // ID of the plan, from [RegistryPlan]
}

// States of a [Retention].
const (
	RetentionLooking    = "looking"    // scanning the registry
	RetentionPlanned    = "planned"    // the list of deletions is ready; nothing has been deleted
	RetentionDeleting   = "deleting"   // deleting the planned manifests
	RetentionCollecting = "collecting" // the registry is garbage-collecting unreferenced blobs
	RetentionDone       = "done"
	RetentionFailed     = "failed" // [Retention.Trouble] holds the cause; completed deletions are not undone
)

// Retention is one registry cleanup run: its settings, plan and progress.
type Retention struct {
	ID      string         `json:"id"`
	State   string         `json:"state"`
	Keep    int            `json:"keep"`              // see [RegistryPlanIn.Keep]
	Grace   int64          `json:"grace"`             // seconds to keep content after it becomes unreferenced
	Carried bool           `json:"carried,omitempty"` // see [RegistryPlanIn.Carried]
	AskedBy string         `json:"askedBy,omitempty"` // empty if the controller started the run
	AskedAt time.Time      `json:"askedAt"`           // when the run was requested
	Plan    *RetentionPlan `json:"plan,omitempty"`
	Deleted int            `json:"deleted"`           // number of OCI manifests deleted so far
	Left    int            `json:"left,omitempty"`    // planned deletions skipped because, since planning, the item came into use or its module was rebuilt
	Failed  int            `json:"failed,omitempty"`  // planned items that the registry failed to delete
	Trouble string         `json:"trouble,omitempty"` // cause of a delay or failure
	Freed   *Freed         `json:"freed,omitempty"`   // set if the registry supports online garbage collection
}

// Freed counts the unreferenced blobs that garbage collection removes.
type Freed struct {
	Blobs int   `json:"blobs"`           // number of blobs
	Bytes int64 `json:"bytes"`           // their total size
	Young int   `json:"young,omitempty"` // number of unreferenced blobs that are too recent to remove
}

// RetentionPlan describes what a registry cleanup would keep and delete.
type RetentionPlan struct {
	Kept  int   `json:"kept"`  // number of manifests to keep
	Waits int   `json:"waits"` // number of unreferenced manifests whose grace period has not ended
	Goes  int   `json:"goes"`  // number of manifests to delete
	Bytes int64 `json:"bytes"` // space that the deletions would free
	// Next is when the next unneeded manifest reaches the end of its grace period and becomes deletable.
	Next time.Time `json:"next,omitzero"`
	// Unnamed counts blobs that no manifest references, such as those left by interrupted uploads.
	Unnamed Freed `json:"unnamed"`
	// ByHand is true if the registry cannot collect garbage while it runs. Deleting manifests then frees no
	// space until an operator runs the registry's garbage collection.
	ByHand       bool                  `json:"byHand,omitempty"`
	Repositories []RetentionRepository `json:"repositories"`
	// Items lists the manifests to delete, in deletion order. It is omitted from progress responses.
	Items []RetentionItem `json:"items,omitempty"`
}

// Reasons for keeping a manifest in the registry.
const (
	StaysDeclared = "declared" // in a node's desired, pushed, applied or previously applied declaration
	StaysRunning  = "running"  // reported as running by a node
	StaysCurrent  = "current"  // referenced by a module's current manifest
	StaysGenesis  = "genesis"  // built during installation
	StaysRecent   = "recent"   // one of the newest manifests of its module
	StaysCarried  = "carried"  // an imported copy of an external image
	StaysPinned   = "pinned"   // a toolchain image that builders have pinned
	StaysBuilding = "building" // belongs to a module that is being built
	StaysYoung    = "young"    // unreferenced, but still in the grace period
)

// RetentionRepository summarises a planned cleanup for one registry repository.
type RetentionRepository struct {
	Repository string         `json:"repository"`    // name in the registry, such as modules/shop
	Kept       int            `json:"kept"`          // number of manifests to keep
	Waits      int            `json:"waits"`         // number of unreferenced manifests whose grace period has not ended
	Goes       int            `json:"goes"`          // number of manifests to delete
	Bytes      int64          `json:"bytes"`         // space that the deletions would free
	Why        map[string]int `json:"why,omitempty"` // number of manifests kept for each reason
}

// RetentionItem is an OCI manifest or index to delete from the registry.
type RetentionItem struct {
	Repository string    `json:"repository"` // name in the registry, such as modules/shop
	Digest     string    `json:"digest"`
	Bytes      int64     `json:"bytes"` // space that deleting it frees; a shared blob counts only towards the first item
	Since      time.Time `json:"since"` // when the item was first found unreferenced
}
