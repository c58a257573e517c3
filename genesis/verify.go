package genesis

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/controlplane"
	"github.com/mesh-control/mesh/genesis/internal/noengine"
	"github.com/mesh-control/mesh/genesis/internal/retry"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// component identifies a control plane container. The container has the same name as its artifact.
type component struct{ module, artifact, node string }

// controlPlaneComponents lists the control plane's components, split into containers and plain processes.
// registryNode names the node that runs the registry's container, and is "" if the registry runs as a
// process.
func (in *installSteps) controlPlaneComponents(registryNode string) (containers []component, processes []string) {
	containers = []component{{"controller", "server", in.Node}, {"catalogue", "server", in.Node}, {controlplane.BuilderModule, "program", in.Node}}
	if registryNode != "" {
		containers = append(containers, component{"registry", "server", registryNode})
	} else {
		processes = append(processes, "registry")
	}
	if in.Foundation != FoundationContainers {
		return containers, append(processes, "postgres", "broker")
	}
	for _, module := range in.Servers.Modules() {
		if module != "registry" {
			containers = append(containers, component{module, "server", in.Node})
		}
	}
	return containers, processes
}

// Verify checks that the control plane installed in dir runs images from the mesh's own registry. The
// installer runs the same check as its last phase. Verify changes nothing.
func Verify(ctx context.Context, dir string, out io.Writer) error {
	in := (&Installer{Dir: dir, Out: out}).configureSteps()
	if err := in.ResolveDir(); err != nil {
		return err
	}
	if !in.Layout().HandedOver() {
		return fmt.Errorf("verify: there is no mesh in %s yet; check progress with mesh-genesis status", in.Dir)
	}
	if err := in.Load(); err != nil {
		return fmt.Errorf("verify: %w", err)
	}
	_, err := in.verifyImages(ctx)
	return err
}

// reportTimeout limits how long the installer waits for a fresh status report from a node. Just after a node
// starts, the controller may have only an outdated report.
const reportTimeout = 30 * time.Second

// verifyImages checks that every running control plane container uses an image from the mesh's registry. It
// looks up each digest there, because the ID of a local-only image has the same format as a digest.
func (in *installSteps) verifyImages(ctx context.Context) (string, error) {
	client := in.APIClient()
	defer client.Close()
	registryNode, store, err := in.ActiveRegistry(ctx)
	if err != nil {
		return "", err
	}
	defer store.Close()
	containers, processes := in.controlPlaneComponents(registryNode)
	assigned, err := api.AssignmentList.Do(ctx, client, api.None{})
	if err != nil {
		return "", err
	}
	containers = slices.DeleteFunc(containers, func(c component) bool { // the operator may have moved it to other nodes
		return !slices.ContainsFunc(assigned.Assignments, func(a api.Assignment) bool { return a.Module == c.module && a.Node == c.node })
	})
	waitCtx, cancel := context.WithTimeout(ctx, reportTimeout)
	defer cancel()
	kind := imageArtifact
	if in.RunsAsServices() {
		kind = archiveArtifact
	}
	verified, err := retry.Do(waitCtx, func() ([]string, error) { return kind.findRunningInRegistry(ctx, client, store, containers) })
	for _, line := range verified {
		fmt.Fprintln(in.Out, line)
	}
	for _, process := range processes {
		fmt.Fprintf(in.Out, "      none  %-11s runs as a process; no image to verify\n", process)
	}
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("%d components run %ss from the mesh's own registry", len(containers), kind), nil
}

// artifactKind is the form in which a node gets a component's program.
type artifactKind string

const (
	imageArtifact   artifactKind = "image"
	archiveArtifact artifactKind = "archive" // in a mesh without an engine
)

// findRunningInRegistry looks up each component's running artifact in the registry. It returns a line to
// print for each one found, and an error that lists the others.
func (k artifactKind) findRunningInRegistry(ctx context.Context, client *apiclient.Client, store *registry.Client, parts []component) (verified []string, err error) {
	var problems []error
	for _, c := range parts {
		digests, err := k.runningDigests(ctx, client, c)
		if err != nil {
			return nil, err
		}
		if len(digests) == 0 {
			problems = append(problems, fmt.Errorf("no %s of module %s is reported as running on node %s; see mesh node show %s", k, c.module, c.node, c.node))
		}
		for _, digest := range digests {
			if err := k.resolve(ctx, store, c, digest); err != nil {
				problems = append(problems, fmt.Errorf("module %s runs %s %q, which could not be found in the mesh's registry: %w", c.module, k, digest, err))
				continue
			}
			verified = append(verified, fmt.Sprintf("      ok    %-11s %.19s", c.module, digest))
		}
	}
	return verified, errors.Join(problems...)
}

// runningDigests returns the digests that a component's node reports for its program.
func (k artifactKind) runningDigests(ctx context.Context, client *apiclient.Client, c component) ([]string, error) {
	shown, err := api.NodeShow.Do(ctx, client, api.NodeRef{Node: c.node})
	if err != nil {
		return nil, err
	}
	want := schema.Resource{ID: c.module + "/" + c.artifact, Type: schema.TypeContainer}
	if k == archiveArtifact {
		want = schema.Resource{ID: c.module + "/" + noengine.ArchiveID, Type: schema.TypeArchive}
	}
	var digests []string
	for _, resource := range shown.Resources {
		if resource.ID == want.ID && resource.Type == want.Type && resource.Digest != "" {
			digests = append(digests, resource.Digest)
		}
	}
	return digests, nil
}

func (k artifactKind) resolve(ctx context.Context, store *registry.Client, c component, digest string) error {
	if k == imageArtifact {
		return store.Resolve(ctx, registry.ImageRepository(c.module, c.artifact), digest)
	}
	blob, _, err := store.Blob(ctx, registry.ManifestRepository(c.module), digest)
	if err != nil {
		return err
	}
	return blob.Close()
}
