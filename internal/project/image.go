package project

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/schema"
)

// imageArtifact names the image in the module that `mesh launch --image` generates.
const imageArtifact = "server"

var exposedPort = regexp.MustCompile(`^\d+(/\w+)?$`)

// ProposeImage proposes a snapshot that has only a module.json. o.Dir is an empty directory. Another tag of the same image
// keeps the rest of the stored file.
func ProposeImage(ctx context.Context, o Options, in inspection.Request) (_ *schema.Proposal, err error) {
	o.Name, _ = in.Snapshot()
	o.image = in.Image
	if len(in.Stored) > 0 {
		_, err = restoreFiles(o.Dir, in.Stored)
	} else {
		err = draftImageModule(ctx, o, in)
	}
	if err != nil {
		return nil, err
	}
	p, err := propose(ctx, o, o.Name)
	if err != nil {
		return nil, err
	}
	p.Found = "the image " + in.Image
	if _, route := inspection.WebRoute(p.Module); route != nil {
		p.Found += fmt.Sprintf(" (port %d)", route.Port)
	}
	p.Snapshot = map[string][]byte{ModuleFile: p.text}
	return &p.Proposal, nil
}

// draftImageModule writes a module.json to o.Dir. The image gets the routes and volumes that a Dockerfile with its ports and
// volumes would.
func draftImageModule(ctx context.Context, o Options, in inspection.Request) error {
	lines := []string{"FROM scratch"}
	for _, port := range in.Ports {
		if exposedPort.MatchString(port) {
			lines = append(lines, "EXPOSE "+port)
		}
	}
	if volumes, _ := json.Marshal(in.Volumes); len(in.Volumes) > 0 {
		lines = append(lines, "VOLUME "+string(volumes))
	}
	dockerfile := filepath.Join(o.Dir, "Dockerfile")
	if err := os.WriteFile(dockerfile, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		return err
	}
	defer os.Remove(dockerfile)
	p, err := generateProposal(ctx, o, o.Name)
	if err != nil {
		return err
	}
	artifact := schema.Artifact{Kind: schema.KindUpstream, Reference: in.Image, Update: schema.UpdateOnRequestWithData}
	p.Module.Artifacts = map[string]schema.Artifact{imageArtifact: artifact}
	_, err = WriteModuleFile(o.Dir, p.Module)
	return err
}
