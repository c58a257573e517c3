package engine

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/image"
	"github.com/moby/moby/api/types/jsonstream"
	"github.com/moby/moby/client"

	"github.com/mesh-control/mesh/builder/lines"
	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/engineread"
	"github.com/mesh-control/mesh/internal/grace"
	"github.com/mesh-control/mesh/registry"
)

// Label is the label key that marks the containers, images and volumes created by a builder. The label's
// value is the builder's name.
const Label = registry.BuilderLabel

// Engine is a connection to one container engine. Its methods may be used concurrently.
type Engine struct {
	api   *client.Client
	owner string

	mu    sync.Mutex
	about string // cached result of About
}

// Open returns a client for a socket such as "unix:///run/docker.sock", without connecting. owner is the
// builder's name.
func Open(host, owner string) (*Engine, error) {
	api, err := client.New(client.WithHost(host))
	if err != nil {
		return nil, fmt.Errorf("open container engine %s: %w", host, err)
	}
	return &Engine{api: api, owner: owner}, nil
}

// Close closes idle connections.
func (e *Engine) Close() error { return e.api.Close() }

// Owner returns the name of the builder that uses this Engine.
func (e *Engine) Owner() string { return e.owner }

// Ping checks that the engine responds.
func (e *Engine) Ping(ctx context.Context) error {
	if _, err := e.api.Ping(ctx, client.PingOptions{}); err != nil {
		return fmt.Errorf("ping container engine %s: %w", e.api.DaemonHost(), err)
	}
	return nil
}

// Tag returns the temporary image tag for a build.
func (e *Engine) Tag(build string) string {
	return "mesh-build/" + e.owner + ":" + build
}

// logJSONStream logs the engine's JSON message stream until EOF, and returns the first error in it.
func logJSONStream(r io.Reader, log func(string)) error {
	output := &lines.Writer{Say: log}
	defer output.Flush()
	dec := json.NewDecoder(r)
	for {
		var m jsonstream.Message
		if err := dec.Decode(&m); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if m.Error != nil {
			return errors.New(strings.TrimSpace(m.Error.Message))
		}
		_, _ = io.WriteString(output, m.Stream)
	}
}

// Save writes an image as a tar in the form of `docker save`.
func (e *Engine) Save(ctx context.Context, image string, w io.Writer) error {
	r, err := e.api.ImageSave(ctx, []string{image})
	if err != nil {
		return fmt.Errorf("save image %s: %w", image, err)
	}
	defer r.Close()
	if _, err := io.Copy(w, r); err != nil {
		return fmt.Errorf("save image %s: %w", image, err)
	}
	return nil
}

// Load imports a tar in the format of `docker save`.
//
// Cancelling ctx aborts the upload, but cannot stop the engine from importing a fully uploaded tar. Load
// therefore waits briefly for the engine's response, so that the image does not appear after the caller has
// cleaned up.
func (e *Engine) Load(ctx context.Context, r io.Reader) error {
	loadCtx, cancel := grace.After(ctx, cancelGrace)
	defer cancel()
	res, err := e.api.ImageLoad(loadCtx, &contextReader{ctx, r})
	if err != nil {
		return fmt.Errorf("load image: %w", cmp.Or(ctx.Err(), err))
	}
	defer res.Close()
	if err := logJSONStream(bufio.NewReader(res), func(string) {}); err != nil {
		return fmt.Errorf("load image: %w", err)
	}
	return nil
}

// contextReader aborts an image upload by failing reads once ctx is cancelled. It never replaces io.EOF with
// an error, because it is then too late to abort: the container engine already has the whole image.
type contextReader struct {
	ctx context.Context
	r   io.Reader
}

func (c *contextReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	if ctxErr := c.ctx.Err(); ctxErr != nil && err != io.EOF {
		return 0, ctxErr
	}
	return n, err
}

// Has reports whether the engine has the named image.
func (e *Engine) Has(ctx context.Context, image string) (bool, error) {
	_, err := engineread.Image(ctx, e.api.ImageInspect, image)
	if errdefs.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("inspect image %s: %w", image, err)
	}
	return true, nil
}

// Label returns a key="value" argument for a Dockerfile LABEL instruction. [Engine.Clear] removes the
// intermediate images that have this label.
func (e *Engine) Label() string { return fmt.Sprintf("%s=%q", Label, e.owner) }

func (e *Engine) ownerLabelFilter() client.Filters {
	return client.Filters{}.Add("label", Label+"="+e.owner)
}

// retryInterval is the delay before retrying a container engine request that removes or lists objects.
const retryInterval = 50 * time.Millisecond

// Clear removes this builder's containers and untagged intermediate images, repeating until none remain.
//
// A cancelled engine request can still create a container or image after Clear returns. The next call to
// Clear removes such leftovers.
func (e *Engine) Clear(ctx context.Context) error {
	for {
		containers, err := e.removeContainers(ctx)
		if err != nil {
			return err
		}
		images, err := e.removeDanglingImages(ctx)
		if err != nil {
			return err
		}
		if containers+images == 0 {
			return nil
		}
		if !backoff.Sleep(ctx, retryInterval) {
			return fmt.Errorf("clean up image build: %d containers and %d images remain: %w", containers, images, ctx.Err())
		}
	}
}

// removeDanglingImages removes this builder's untagged images and returns how many it found. Images that are
// in use are skipped without an error. A running build step can be using an image even though the engine
// lists no container for that step.
func (e *Engine) removeDanglingImages(ctx context.Context) (int, error) {
	images, err := e.listImages(ctx, e.ownerLabelFilter().Add("dangling", "true"))
	if err != nil {
		return 0, err
	}
	for _, image := range images {
		if err := e.removeImage(ctx, image.ID); err != nil && !errdefs.IsConflict(err) {
			return 0, err
		}
	}
	return len(images), nil
}

func (e *Engine) listImages(ctx context.Context, filters client.Filters) ([]image.Summary, error) {
	found, err := engineread.List(ctx, e.api.ImageList, client.ImageListOptions{Filters: filters})
	if err != nil {
		return nil, fmt.Errorf("list images: %w", err)
	}
	return found.Items, nil
}

// removeContainers removes this builder's containers and returns how many it found.
func (e *Engine) removeContainers(ctx context.Context) (int, error) {
	containers, err := engineread.List(ctx, e.api.ContainerList, client.ContainerListOptions{All: true, Filters: e.ownerLabelFilter()})
	if err != nil {
		return 0, fmt.Errorf("list containers: %w", err)
	}
	var errs []error
	for _, c := range containers.Items {
		if err := e.removeContainer(ctx, c.ID); !errdefs.IsConflict(err) { // a conflict means that removal is in progress
			errs = append(errs, err)
		}
	}
	return len(containers.Items), errors.Join(errs...)
}

// Remove removes a tag, and the image if it has no other tags. It retries while the image is in use, because
// a cancelled build takes a moment to stop.
func (e *Engine) Remove(ctx context.Context, image string) error {
	return backoff.Retry(ctx, backoff.Policy{Delay: retryInterval, Retryable: errdefs.IsConflict}, func() error {
		return e.removeImage(ctx, image)
	})
}

// trimDefaultRegistry removes the prefix that Podman adds to unqualified names: "docker.io/" for built images
// and "localhost/" for loaded ones.
func trimDefaultRegistry(name string) string {
	return strings.TrimPrefix(strings.TrimPrefix(name, "localhost/"), "docker.io/")
}

// tagsWithPrefix returns the image's name:tag values that start with prefix. This client-side filtering is
// needed because Podman returns all of an image's tags, even those that the request's filter did not match.
func tagsWithPrefix(image image.Summary, prefix string) []string {
	return slices.DeleteFunc(slices.Clone(image.RepoTags), func(tag string) bool { return !strings.HasPrefix(trimDefaultRegistry(tag), prefix) })
}

// RemoveTags removes the local image tags that match name:prefix*. It keeps exceptReference and any tag that
// a container uses. Removing an image's last tag also removes the image.
func (e *Engine) RemoveTags(ctx context.Context, name, prefix, exceptReference string) error {
	found, err := e.listImages(ctx, client.Filters{}.Add("reference", name))
	if err != nil {
		return err
	}
	var errs []error
	for _, image := range found {
		for _, tag := range tagsWithPrefix(image, name+":"+prefix) {
			if trimDefaultRegistry(tag) == exceptReference {
				continue
			}
			if err := e.removeImage(ctx, tag); !errdefs.IsConflict(err) {
				errs = append(errs, err)
			}
		}
	}
	return errors.Join(errs...)
}

func (e *Engine) removeImage(ctx context.Context, image string) error {
	_, err := e.api.ImageRemove(ctx, image, client.ImageRemoveOptions{PruneChildren: true})
	if err != nil && !errdefs.IsNotFound(err) {
		return fmt.Errorf("remove image %s: %w", image, err)
	}
	return nil
}

// Sweep removes the containers, images and temporary volumes left by previous runs of this builder.
func (e *Engine) Sweep(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second) // without a timeout, removing an object that stays in use would be retried forever
	defer cancel()
	errs := []error{e.Clear(ctx), e.sweepVolumes(ctx)}
	images, err := e.listImages(ctx, client.Filters{}.Add("reference", strings.TrimSuffix(e.Tag(""), ":")))
	if err != nil {
		return err
	}
	for _, image := range images {
		for _, tag := range tagsWithPrefix(image, e.Tag("")) {
			errs = append(errs, e.Remove(ctx, tag))
		}
	}
	return errors.Join(errs...)
}

// Forget removes this builder's containers, images and temporary volumes from the container engine. It is
// called when the builder is uninstalled. It also removes leftover probe images, which older Mesh releases
// used to test the engine's isolation.
func (e *Engine) Forget(ctx context.Context) error {
	return errors.Join(e.Sweep(ctx), (&Engine{api: e.api, owner: e.owner + ".probe"}).Sweep(ctx))
}

func (e *Engine) removeContainer(ctx context.Context, id string) error {
	_, err := e.api.ContainerRemove(ctx, id, client.ContainerRemoveOptions{Force: true, RemoveVolumes: true})
	if err != nil && !errdefs.IsNotFound(err) {
		return fmt.Errorf("remove container %s: %w", id, err)
	}
	return nil
}

// cancelGrace is how long to wait for the engine's response after the caller has cancelled.
const cancelGrace = 3 * time.Second

// About returns the engine's name and version, such as "Podman 4.3.1".
func (e *Engine) About(ctx context.Context) (string, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.about != "" {
		return e.about, nil
	}
	found, err := e.api.ServerVersion(ctx, client.ServerVersionOptions{})
	if err != nil {
		return "", fmt.Errorf("get version of container engine %s: %w", e.api.DaemonHost(), err)
	}
	name := "Docker"
	for _, part := range found.Components {
		if strings.HasPrefix(part.Name, podman) {
			name = podman
		}
	}
	e.about = name + " " + found.Version
	return e.about, nil
}

const podman = "Podman"
