package api

import (
	"time"

	"github.com/mesh-control/mesh/schema"
)

// BuildRequestIn requests builds of all out-of-date modules (Behind), of named modules (Modules), or of one
// directory (Repository, Path and Ref). Set Retry to include modules whose current source has already failed
// to build.
type BuildRequestIn struct {
	Behind     bool     `json:"behind,omitempty"`
	Retry      bool     `json:"retry,omitempty"`
	Modules    []string `json:"modules,omitempty"`
	Repository string   `json:"repository,omitempty"`
	Path       string   `json:"path,omitempty"`
	Ref        string   `json:"ref,omitempty"`
	Verify     bool     `json:"verify,omitempty"`  // build every artifact twice and compare the results
	NoCache    bool     `json:"noCache,omitempty"` // rebuild even if the source is unchanged, and do not use cached layers or cache mounts
}

// BuildRequestOut lists the requested builds. Consumers is the number of builders connected to the build
// queue.
type BuildRequestOut struct {
	Builds    []Build `json:"builds"`
	Consumers int     `json:"consumers"`
}

// Build is a build request and, once finished, its result. State is queued, running, cancelling or a build
// outcome.
type Build struct {
	ID         string             `json:"id"`
	Repository string             `json:"repository"`
	Path       string             `json:"path"`
	Ref        string             `json:"ref,omitempty"`
	Module     string             `json:"module,omitempty"`
	State      string             `json:"state"`
	Digest     string             `json:"digest,omitempty"`
	Commit     string             `json:"commit,omitempty"`
	Noticed    string             `json:"noticed,omitempty"` // commit known to the catalogue when the build was requested
	Moved      bool               `json:"moved,omitempty"`   // the module's files changed between the request and the build
	Error      *schema.BuildError `json:"error,omitempty"`
	Phases     []schema.PhaseTime `json:"phases,omitempty"`
	Builder    string             `json:"builder,omitempty"`
	Requested  time.Time          `json:"requested"`
	Started    time.Time          `json:"started,omitzero"`
	Ended      time.Time          `json:"ended,omitzero"`
	// Joined reports that the request was merged into a build that was already queued.
	Joined bool `json:"joined,omitempty"`
	// Reproducible holds the result of building each artifact twice, if Verify was requested.
	Reproducible map[string]schema.Reproduction `json:"reproducible,omitempty"`
	Provenance   string                         `json:"provenance,omitempty"` // digest of the builder's signed provenance statement
}

// BuildCancelIn selects a build by ID, unique ID prefix or module name. A module name selects the module's
// unfinished build.
type BuildCancelIn struct {
	ID string `json:"id"`
}

// BuildListIn filters builds. An empty Module matches all modules. Limit defaults to 50.
type BuildListIn struct {
	Module string `json:"module,omitempty"`
	Limit  int    `json:"limit,omitempty"`
	Offset int    `json:"offset,omitempty"` // number of builds to skip
}

// BuildListOut lists builds, newest first.
type BuildListOut struct {
	Builds []Build `json:"builds"`
	More   bool    `json:"more,omitempty"` // there are older builds
	// Commits describes the commits of the builds, keyed by hash, if the catalogue recorded them.
	Commits map[string]Commit `json:"commits,omitempty"`
}

// BuildShowIn selects a build by ID, unique ID prefix or module name. A module name selects the module's
// newest build. If Open is true, an unfinished build of the module takes precedence.
type BuildShowIn struct {
	ID   string `json:"id"`
	Open bool   `json:"open,omitempty"`
}

// BuildShowOut is a build with its artifacts and log tail.
type BuildShowOut struct {
	Build     Build                   `json:"build"`
	Artifacts map[string]schema.Built `json:"artifacts,omitempty"`
	Log       string                  `json:"log,omitempty"`
}

// BuildWatchIn requests the updates to the given builds since Cursor. The call waits up to 10 s for an
// update.
type BuildWatchIn struct {
	IDs    []string `json:"ids"`
	Cursor int64    `json:"cursor,omitempty"`
}

// BuildWatchOut holds the current state of each watched build, and the progress messages received after the
// position in [BuildWatchIn.Cursor].
type BuildWatchOut struct {
	Builds    []Build           `json:"builds"`
	Progress  []schema.Progress `json:"progress,omitempty"`
	Cursor    int64             `json:"cursor"`
	Consumers int               `json:"consumers"`
}
