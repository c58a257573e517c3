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
	"github.com/mesh-control/mesh/registry"
)

// Label marks what a builder made; its value is the builder's name.
const Label = registry.BuilderLabel

// Engine is a connection to one container engine. Its methods may be used concurrently.
type Engine struct {
	// Program is ignored.
	//
	// Deprecated: the builder no longer runs itself inside the engine.
	Program string

	api   *client.Client
	owner string

	mu    sync.Mutex
	about string // name and version, once asked for
}

// Open makes an Engine for a socket such as "unix:///run/docker.sock". Owner is the
// builder's name. Nothing is sent yet.
func Open(host, owner string) (*Engine, error) {
	api, err := client.New(client.WithHost(host))
	if err != nil {
		return nil, fmt.Errorf("open container engine %s: %w", host, err)
	}
	return &Engine{api: api, owner: owner}, nil
}

// Close ends idle connections.
func (e *Engine) Close() error { return e.api.Close() }

// Owner is the builder's name.
func (e *Engine) Owner() string { return e.owner }

// Ping asks whether the engine answers.
func (e *Engine) Ping(ctx context.Context) error {
	if _, err := e.api.Ping(ctx, client.PingOptions{}); err != nil {
		return fmt.Errorf("reach container engine %s: %w", e.api.DaemonHost(), err)
	}
	return nil
}

// Tag is the name an image of this builder has inside the engine while it is needed.
func (e *Engine) Tag(build string) string {
	return "mesh-build/" + e.owner + ":" + build
}

// messages reads the engine's stream to its end, and fails when it tells of a failure.
func messages(r io.Reader, log func(string)) error {
	said := &lines.Writer{Say: log}
	defer said.Flush()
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
		_, _ = io.WriteString(said, m.Stream)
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

// Load reads a tar in the form of `docker save`. When ctx ends the tar breaks off, and no image is
// made. An engine that has been given all of it makes the image whoever waits for that, so it is
// heard out: whoever clears away afterwards finds what there is.
func (e *Engine) Load(ctx context.Context, r io.Reader) error {
	loading, hangUp := outlasting(ctx)
	defer hangUp()
	res, err := e.api.ImageLoad(loading, &breaking{ctx, r})
	if err != nil {
		return fmt.Errorf("load image: %w", cmp.Or(ctx.Err(), err))
	}
	defer res.Close()
	if err := messages(bufio.NewReader(res), func(string) {}); err != nil {
		return fmt.Errorf("load image: %w", err)
	}
	return nil
}

// breaking breaks off when its context ends, unless that is after all of it: an engine does not
// always notice that only the end is missing.
type breaking struct {
	ctx context.Context
	r   io.Reader
}

func (b *breaking) Read(p []byte) (int, error) {
	n, err := b.r.Read(p)
	if ended := b.ctx.Err(); ended != nil && err != io.EOF {
		return 0, ended
	}
	return n, err
}

// Has says whether the engine holds an image by this name.
func (e *Engine) Has(ctx context.Context, image string) (bool, error) {
	_, err := e.api.ImageInspect(ctx, image)
	if errdefs.IsNotFound(err) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("inspect image %s: %w", image, err)
	}
	return true, nil
}

// Label is what a Dockerfile puts on its stages for [Engine.Clear] to find what became of them.
func (e *Engine) Label() string { return fmt.Sprintf("%s=%q", Label, e.owner) }

func (e *Engine) ours() client.Filters { return client.Filters{}.Add("label", Label+"="+e.owner) }

// pace is how often the engine is asked whether it has let go of something.
const pace = 50 * time.Millisecond

// pause waits until the engine may be asked again; false when ctx ended first.
func pause(ctx context.Context) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(pace):
		return true
	}
}

// Clear removes what image builds of this builder left: the container of a step that a
// cancelled build was at, and the images of steps, which have no name. It looks until nothing is
// found. What an engine makes after that, for a builder that was killed or did not hear it out, is
// found the next time.
func (e *Engine) Clear(ctx context.Context) error {
	for {
		containers, err := e.removeContainers(ctx)
		if err != nil {
			return err
		}
		images, err := e.removeSteps(ctx)
		if err != nil {
			return err
		}
		if containers+images == 0 {
			return nil
		}
		if !pause(ctx) {
			return fmt.Errorf("%d containers and %d images of an image build are left: %w", containers, images, ctx.Err())
		}
	}
}

// removeSteps removes the images of steps, and says how many there were. One that is in use
// stays: by a step that is still running, though no list has it.
func (e *Engine) removeSteps(ctx context.Context) (int, error) {
	images, err := e.images(ctx, e.ours().Add("dangling", "true"))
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

// images lists images. Podman fails when another goes away as it looks at them, and is asked
// again.
func (e *Engine) images(ctx context.Context, filters client.Filters) ([]image.Summary, error) {
	for {
		found, err := e.api.ImageList(ctx, client.ImageListOptions{Filters: filters})
		if err == nil {
			return found.Items, nil
		}
		if !strings.Contains(err.Error(), "image not known") || !pause(ctx) {
			return nil, fmt.Errorf("list images: %w", err)
		}
	}
}

// removeContainers removes this builder's containers, and says how many there were.
func (e *Engine) removeContainers(ctx context.Context) (int, error) {
	containers, err := e.api.ContainerList(ctx, client.ContainerListOptions{All: true, Filters: e.ours()})
	if err != nil {
		return 0, fmt.Errorf("list containers: %w", err)
	}
	var errs []error
	for _, c := range containers.Items {
		if err := e.removeContainer(ctx, c.ID); !errdefs.IsConflict(err) { // else it is being removed
			errs = append(errs, err)
		}
	}
	return len(containers.Items), errors.Join(errs...)
}

// Remove removes an image's name, and the image when that was its last. It waits for the end of
// what uses the image: an engine goes on with a cancelled build for a moment.
func (e *Engine) Remove(ctx context.Context, image string) error {
	for {
		err := e.removeImage(ctx, image)
		if !errdefs.IsConflict(err) || !pause(ctx) {
			return err
		}
	}
}

// plain is a name as it was given. Podman puts something before one that has no registry: that of an image that
// was built comes to be Docker's, and that of one that was loaded this machine.
func plain(name string) string {
	return strings.TrimPrefix(strings.TrimPrefix(name, "localhost/"), "docker.io/")
}

// tagsOf are the tags of an image that begin so, name and all. Podman lists all others with them.
func tagsOf(image image.Summary, begin string) []string {
	return slices.DeleteFunc(slices.Clone(image.RepoTags), func(tag string) bool { return !strings.HasPrefix(plain(tag), begin) })
}

// RemoveTags removes the tags of a name that begin with prefix, but for one image, and every image
// of which that was the last. One that a container uses stays until it is asked for again.
func (e *Engine) RemoveTags(ctx context.Context, name, prefix, but string) error {
	found, err := e.images(ctx, client.Filters{}.Add("reference", name))
	if err != nil {
		return err
	}
	var errs []error
	for _, image := range found {
		for _, tag := range tagsOf(image, name+":"+prefix) {
			if plain(tag) == but {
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

// Sweep removes the containers and images that earlier lives of this builder left.
func (e *Engine) Sweep(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second) // an engine may never let go of something
	defer cancel()
	errs := []error{e.Clear(ctx), e.sweepVolumes(ctx)}
	images, err := e.images(ctx, client.Filters{}.Add("reference", strings.TrimSuffix(e.Tag(""), ":")))
	if err != nil {
		return err
	}
	for _, image := range images {
		for _, tag := range tagsOf(image, e.Tag("")) {
			errs = append(errs, e.Remove(ctx, tag))
		}
	}
	return errors.Join(errs...)
}

// Forget removes what an uninstalled builder left, including the probe images of earlier releases.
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

// lastWords is how long to wait for the engine's response after the caller has cancelled.
const lastWords = 3 * time.Second

// outlasting gives a context that ends with end, or as long after ctx as an engine is heard out.
func outlasting(ctx context.Context) (longer context.Context, end func()) {
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(lastWords, cancel) })
	return longer, func() {
		stop()
		cancel()
	}
}

// About gives the engine's name and version, as "Podman 4.3.1".
func (e *Engine) About(ctx context.Context) (string, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.about != "" {
		return e.about, nil
	}
	found, err := e.api.ServerVersion(ctx, client.ServerVersionOptions{})
	if err != nil {
		return "", fmt.Errorf("ask container engine %s for its version: %w", e.api.DaemonHost(), err)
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
