package api

import (
	"context"

	"github.com/mesh-control/mesh/schema"
)

// The methods that plan a launch. They change nothing; [OperationLaunch] carries the plan out.
var (
	// RepositoryInspect has a builder read a git repository, and propose a module for it.
	RepositoryInspect = Call[InspectIn, Inspection]{"repositories", "inspect", RepositoryAdd.Action, Query}
	// SnapshotInspect has a builder propose a module for an image, or for the text of a Compose file. It also reports a
	// toolchain's version.
	SnapshotInspect = Call[InspectIn, Inspection]{"snapshots", "inspect", SnapshotPut.Action, Query}
	// LaunchCompare compares a proposed module with the one that has its name. It needs the permission to read each thing
	// that it compares.
	LaunchCompare = Call[LaunchCompareIn, LaunchComparison]{"modules", "compare", ModuleList.Action, Query}
)

// InspectIn is a request to read a project. Set one of Repository, Image, Compose and Toolchain.
type InspectIn struct {
	Repository string                       `json:"repository,omitempty"`
	Ref        string                       `json:"ref,omitempty"`        // the default is the watched ref, or the remote's HEAD
	Credential *schema.RepositoryCredential `json:"credential,omitempty"` // the default is that of the watched repository
	// BuildLimits applies the size and network limits of a build. The default is 100 MiB and 20,000 files, with submodules
	// only from the repository's server or a public address.
	BuildLimits bool                 `json:"buildLimits,omitempty"`
	Image       string               `json:"image,omitempty"`   // as for docker pull
	Compose     string               `json:"compose,omitempty"` // the text of a Compose file
	Options     schema.LaunchOptions `json:"options,omitzero"`  // the operator's choices
	Resume      string               `json:"resume,omitempty"`  // the [Inspection.Pending] of the previous response
	// Toolchain is a language whose toolchain the builder reports, for a project that the caller reads itself.
	Toolchain string `json:"toolchain,omitempty"`
}

// Inspection is what a builder found in a project. One of Pending, Proposal, Refusal and Toolchain is set.
type Inspection struct {
	// Pending is set if the builder has not finished within 10 s. Repeat the request with it as [InspectIn.Resume].
	Pending    string              `json:"pending,omitempty"`
	Proposal   *schema.Proposal    `json:"proposal,omitempty"`   // how the project will run
	Refusal    *schema.LaunchError `json:"refusal,omitempty"`    // why it cannot be launched
	BuildArgs  []string            `json:"buildArgs,omitempty"`  // the given variables that a build would read if they were plain
	Repository string              `json:"repository,omitempty"` // in the spelling under which it is watched
	Ref        string              `json:"ref,omitempty"`        // that was read; empty for the remote's HEAD
	Origin     string              `json:"origin,omitempty"`     // under which to upload the proposal's snapshot
	// Toolchain is the version of the builder's own toolchain for the requested language, or "" if it uses the official images.
	Toolchain *string `json:"toolchain,omitzero"`
}

// Await calls [RepositoryInspect] or [SnapshotInspect] until the builder has finished. It calls onPending before each repetition.
func (in InspectIn) Await(ctx context.Context, caller Caller, onPending func()) (Inspection, error) {
	method := SnapshotInspect
	if in.Repository != "" {
		method = RepositoryInspect
	}
	for ctx.Err() == nil {
		out, err := method.Do(ctx, caller, in)
		if err != nil {
			return out, err
		}
		if in.Resume = out.Pending; in.Resume == "" {
			return out, nil
		}
		onPending()
	}
	return Inspection{}, ctx.Err()
}

// LaunchCompareIn describes a proposed module.
type LaunchCompareIn struct {
	Module     string   `json:"module"`
	Repository string   `json:"repository,omitempty"` // that it will come from
	Origin     string   `json:"origin,omitempty"`     // of the snapshot that it will come from
	Compose    bool     `json:"compose,omitempty"`    // it has a Compose file
	Grants     []string `json:"grants,omitempty"`     // the access to the node that it needs
	Variables  []string `json:"variables,omitempty"`  // names to look for in the config
}

// LaunchComparison describes what a launch will find under its module's name.
type LaunchComparison struct {
	Exists     bool     `json:"exists"`               // the mesh has a module of this name
	Repository string   `json:"repository,omitempty"` // from which that module comes
	Replaces   string   `json:"replaces,omitempty"`   // the other source that has the name, for display; see [LaunchIn.TakeOver]
	Lacking    []string `json:"lacking,omitempty"`    // the needed grants that the operator must give
	Stale      []string `json:"stale,omitempty"`      // the grants of the replaced source
	Set        []string `json:"set,omitempty"`        // the requested variables that the config has
}
