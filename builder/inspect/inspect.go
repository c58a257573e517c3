package inspect

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/mesh-control/mesh/builder/clone"
	"github.com/mesh-control/mesh/internal/project"
	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/schema"
)

// Inspector proposes modules for repositories, images and pasted Compose files.
type Inspector struct {
	Work  string // holds the temporary copies; "" for the system's default
	Limit int64  // of a build's download, in bytes; 0 for [clone.DefaultLimit]
	// Policy restricts the servers of a build's submodules and Git LFS objects. nil allows all.
	Policy clone.AddressPolicy
	// Local is set if the operator runs this process, which may then run their git.
	Local bool
	// Toolchains is nil if no builder is known.
	Toolchains project.Toolchains
}

// copyDirectory holds the project's files, below the temporary directory.
const copyDirectory = "project"

// Inspect reads a project, and leaves no file behind.
func (i Inspector) Inspect(ctx context.Context, in inspection.Request) (result inspection.Result) {
	work, err := os.MkdirTemp(i.Work, "mesh-inspect-")
	if err != nil {
		return inspection.Result{Refusal: &schema.LaunchError{Message: "create a directory for the project: " + err.Error()}}
	}
	defer os.RemoveAll(work)
	o := project.Options{LaunchOptions: in.LaunchOptions, Rules: Rules{}, Toolchains: i.Toolchains, Dir: filepath.Join(work, copyDirectory)}
	o.Protected = in.Protected
	o.AllowBuildArg = func(name string) bool {
		result.BuildArgs = append(result.BuildArgs, name)
		return false
	}
	if result.Proposal, err = i.propose(ctx, o, in); err != nil {
		result.Refusal = explain(err, o.Dir)
	}
	return result
}

func (i Inspector) propose(ctx context.Context, o project.Options, in inspection.Request) (*schema.Proposal, error) {
	if err := project.CheckOptions(in.LaunchOptions); err != nil {
		return nil, err
	}
	propose := project.ProposeRepository
	if in.Image != "" {
		propose = project.ProposeImage
	} else if in.Compose != "" {
		propose = project.ProposePasted
	} else if err := i.fetchFiles(ctx, in, o.Dir); err != nil {
		return nil, err
	}
	// This ends the search for the root that "inputs" are relative to.
	if err := os.MkdirAll(filepath.Join(o.Dir, ".git"), 0o700); err != nil {
		return nil, err
	}
	proposal, err := propose(ctx, o, in)
	if err != nil {
		return nil, err
	}
	for _, notes := range [][]string{proposal.Notes, proposal.Decisions} {
		for n, note := range notes {
			notes[n] = withoutRoot(note, o.Dir)
		}
	}
	return proposal, nil
}

// explain turns a failure to read the project in root into a refusal.
func explain(err error, root string) *schema.LaunchError {
	if errors.Is(err, context.DeadlineExceeded) {
		return &schema.LaunchError{Message: "timed out reading the project", Hints: []string{cloneItYourself}}
	}
	refusal := schema.LaunchError{Message: err.Error()}
	if explained, ok := errors.AsType[*schema.LaunchError](err); ok {
		refusal = *explained
	}
	refusal.Message = withoutRoot(refusal.Message, root)
	return &refusal
}

// withoutRoot names the files in a message by their paths in the project.
func withoutRoot(message, root string) string {
	const separator = string(filepath.Separator)
	return strings.NewReplacer(root+separator, "", root, "the repository", filepath.Dir(root)+separator, "").Replace(message)
}
