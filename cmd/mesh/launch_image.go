package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/schema"
)

// imageArtifact names the image in the module that `mesh launch --image` generates.
const imageArtifact = "server"

var (
	imageVersion = regexp.MustCompile(`(:[^/@]*)?(@.*)?$`)
	exposedPort  = regexp.MustCompile(`^\d+(/\w+)?$`)
)

// planImage plans a snapshot that has only a module.json. o.dir is an empty directory. Another tag of the same image counts as
// the same source, and keeps the rest of the stored file.
func (a *app) planImage(ctx context.Context, client *apiclient.Client, o launchOptions) (*launchPlan, error) {
	repository := imageVersion.ReplaceAllString(o.image, "")
	o.name = cmp.Or(o.name, asModuleName(path.Base(repository)))
	source := moduleSource{origin: "the image " + repository}
	stored, err := findSnapshot(ctx, client, o.name)
	if err == nil && stored.Origin == source.origin {
		_, err = restoreGeneratedFiles(ctx, client, stored.Repository, o.dir)
	} else if err == nil {
		err = a.draftImageModule(ctx, client, o)
	}
	if err != nil {
		return nil, err
	}
	p, err := a.propose(ctx, o, o.name)
	if err != nil {
		return nil, err
	}
	p.found = "the image " + o.image
	if _, route := webRoute(p.module); route != nil {
		p.found += fmt.Sprintf(" (port %d)", route.Port)
	}
	source.files, err = a.listSnapshot(ctx, o.dir, map[string][]byte{moduleFile: p.text})
	return &launchPlan{proposal: p, source: source}, err
}

// draftImageModule writes a module.json to o.dir. The image gets the routes and volumes that a Dockerfile with its ports and
// volumes would.
func (a *app) draftImageModule(ctx context.Context, client *apiclient.Client, o launchOptions) (err error) {
	var settings api.ImageSettings
	if client != nil {
		if settings, err = api.ImageInspect.Do(ctx, client, api.ImageRef{Name: o.image}); err != nil {
			return err
		}
	}
	lines := []string{"FROM scratch"}
	for _, port := range settings.Ports {
		if exposedPort.MatchString(port) {
			lines = append(lines, "EXPOSE "+port)
		}
	}
	if volumes, _ := json.Marshal(settings.Volumes); len(settings.Volumes) > 0 {
		lines = append(lines, "VOLUME "+string(volumes))
	}
	dockerfile := filepath.Join(o.dir, "Dockerfile")
	if err := os.WriteFile(dockerfile, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
		return err
	}
	defer os.Remove(dockerfile)
	p, err := a.generateProposal(ctx, o, o.name)
	if err != nil {
		return err
	}
	p.module.Artifacts = map[string]schema.Artifact{imageArtifact: {Kind: schema.KindUpstream, Reference: o.image}}
	_, err = writeModuleFile(o.dir, p.module)
	return err
}
