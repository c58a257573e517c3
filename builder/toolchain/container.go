package toolchain

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/builder/archive"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/engine"
	"github.com/mesh-control/mesh/registry"
)

// Container compiles in a toolchain image. Each step runs in its own container, and the steps share a
// temporary volume. Files are copied in and out through the engine's archive API.
type Container struct {
	Language string
	Engine   *engine.Engine
	Registry *registry.Client
	Owner    string // the builder's name, used in volume names and image tags
	Image    string // toolchain image, such as "docker.io/library/golang:1.27@sha256:…"; may also be an image that Mesh built
	Proxy    string // package mirror URL; "" uses the language's default
	Private  string // GOPRIVATE: Go modules to fetch from their repositories
	CABundle string // CA bundle file for downloads; "" uses the toolchain image's CAs
	Limits   engine.Limits
	Log      *slog.Logger // nil disables logging

	mu      sync.Mutex
	version string
	pinned  Image // the image whose version is cached above
	hasOld  bool  // the engine may still have the previous image
}

// workMount is where the compilation's volume is mounted in a container.
const workMount = "/mesh"

// CachePath returns the container path of a cache named by [compile.Caches]. A new cache is seeded with the
// image's content at that path.
func CachePath(name string) string { return path.Join("/cache", name) }

// localImageName returns the name, without a tag, under which a builder's toolchain images are stored in the
// container engine.
func localImageName(owner string) string { return "mesh-toolchain/" + owner }

// imageTag returns the toolchain image's name and tag in the engine. c.pinned must be set.
func (c *Container) imageTag() string {
	return localImageName(c.Owner) + ":" + c.Language + "-" + strings.TrimPrefix(c.pinned.Digest, "sha256:")[:12]
}

// CacheAge is the age at which the builder deletes a toolchain's download or build cache. The whole cache is
// deleted, because nothing records which entries are still needed.
const CacheAge = 30 * 24 * time.Hour

func cacheVolumeName(owner, language, name string) string {
	return "mesh-" + owner + "-" + language + "-" + name
}

// Forget removes the toolchain images and cache volumes that the builder no longer needs. It keeps only those
// of languages that are configured to compile in a [Container].
func Forget(ctx context.Context, e *engine.Engine, configured map[string]Toolchain) error {
	var errs []error
	for _, language := range compile.Languages() {
		if _, container := configured[language].(*Container); container {
			continue
		}
		errs = append(errs, e.RemoveTags(ctx, localImageName(e.Owner()), language+"-", ""))
		for _, name := range compile.Caches(language) {
			errs = append(errs, e.RemoveVolume(ctx, cacheVolumeName(e.Owner(), language, name)))
		}
	}
	return errors.Join(errs...)
}

func (c *Container) pathVariable() string {
	return "PATH=" + strings.Join(append(slices.Clone(compile.Path(c.Language)), "/usr/bin", "/bin"), ":")
}

// Version returns the toolchain's version. Each call switches to the image that the tag refers to now, which Compile
// then uses.
func (c *Container) Version(ctx context.Context) (string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.imagesInUse().RLock()
	version, err := c.resolveVersionLocked(ctx)
	c.imagesInUse().RUnlock()
	return version, errors.Join(err, c.removeOldImages(ctx))
}

// imageLocks holds a lock for each builder name and language. The workers of one builder share their images in the
// engine, and one may still compile in an image when another has switched to the next.
var imageLocks sync.Map

func (c *Container) imagesInUse() *sync.RWMutex {
	lock, _ := imageLocks.LoadOrStore([2]string{c.Owner, c.Language}, new(sync.RWMutex))
	return lock.(*sync.RWMutex)
}

// resolveVersionLocked implements [Container.Version]. The caller must hold c.mu.
func (c *Container) resolveVersionLocked(ctx context.Context) (string, error) {
	resolved, err := resolveTag(ctx, c.Registry, c.Image)
	if err != nil {
		return "", fmt.Errorf("find toolchain image %s: %w", c.Image, err)
	}
	// Pin even if the tag has not moved: another registry may have become the active one, or retention has run.
	pinned, err := pinImage(ctx, c.Registry, c.Language, c.Image, resolved, "linux/"+runtime.GOARCH)
	if err != nil {
		return "", err
	}
	same := pinned.Digest == c.pinned.Digest
	if c.pinned = pinned; same && c.version != "" {
		return c.version, nil
	}
	c.version, c.hasOld = "", true
	if c.Log != nil {
		c.Log.Info("using toolchain image", "language", c.Language, "image", c.Image, "digest", pinned.Digest)
	}
	if err := c.loadImageIntoEngine(ctx); err != nil {
		return "", err
	}
	commands, versionEnv := compile.Asks(c.Language)
	env := append([]string{c.pathVariable(), "GOCACHE=off", "HOME=/dev/null", "npm_config_logs_max=0", "npm_config_cache=/tmp"}, versionEnv...)
	var lines []string
	for _, command := range commands {
		var out []string
		err := c.Engine.Run(ctx, engine.RunSpec{Image: c.imageTag(), Command: command, Network: "none", Env: env}, func(line string) { out = append(out, line) })
		if err != nil {
			return "", fmt.Errorf("run %s in toolchain image %s: %w: %s", strings.Join(command, " "), c.Image, err, strings.Join(out, "; "))
		}
		lines = append(lines, strings.TrimSpace(strings.Join(out, "\n")))
	}
	version, err := compile.Version(c.Language, lines)
	if err != nil {
		return "", fmt.Errorf("parse the version reported by toolchain image %s: %w", c.Image, err)
	}
	c.version = version
	return version, nil
}

// ensureToolchainImageLoaded loads the toolchain image into the container engine if it is missing, for
// example after `docker image prune`.
func (c *Container) ensureToolchainImageLoaded(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.pinned.Digest == "" {
		if _, err := c.resolveVersionLocked(ctx); err != nil {
			return err
		}
	}
	return c.loadImageIntoEngine(ctx)
}

// loadImageIntoEngine loads the pinned image, unless the engine has it.
func (c *Container) loadImageIntoEngine(ctx context.Context) error {
	if exists, err := c.Engine.Has(ctx, c.imageTag()); err != nil || exists {
		return err
	}
	r, w := io.Pipe()
	saved := make(chan error, 1)
	go func() {
		_, err := c.Registry.SaveImage(ctx, c.pinned.Stored, "linux/"+runtime.GOARCH, c.imageTag(), "", w)
		w.CloseWithError(err)
		saved <- err
	}()
	err := c.Engine.Load(ctx, r)
	r.CloseWithError(io.ErrClosedPipe)
	if saveErr := <-saved; saveErr != nil && !errors.Is(saveErr, io.ErrClosedPipe) {
		err = saveErr
	}
	if err != nil {
		return fmt.Errorf("load toolchain image %s into the container engine: %w", c.Image, err)
	}
	return nil
}

// removeOldImages removes this language's previous toolchain images. While another worker compiles, it leaves them
// to a later call.
func (c *Container) removeOldImages(ctx context.Context) error {
	if !c.hasOld || !c.imagesInUse().TryLock() {
		return nil
	}
	defer c.imagesInUse().Unlock()
	c.hasOld = false
	return c.Engine.RemoveTags(ctx, localImageName(c.Owner), c.Language+"-", c.imageTag())
}

// Compile implements [Toolchain].
func (c *Container) Compile(ctx context.Context, job Compilation) (compile.Product, error) {
	at := compile.Place{
		Src: workMount + "/src", Out: workMount + "/out", Home: workMount + "/home", Tmp: workMount + "/tmp",
		Cache: CachePath, Proxy: c.Proxy, Private: c.Private,
	}
	if c.CABundle != "" {
		at.Certificates = workMount + "/ca.pem"
	}
	j, err := job.planWithoutBuildKit(c.Language, at)
	if err != nil {
		return compile.Product{}, err
	}
	if len(j.Steps) == 0 {
		return j.Finish(job.Source)
	}
	c.imagesInUse().RLock()
	defer c.imagesInUse().RUnlock()
	if err := c.ensureToolchainImageLoaded(ctx); err != nil {
		return compile.Product{}, err
	}
	job.Log("compiled in " + c.Image + ", " + c.pinned.Digest)
	product := filepath.Join(job.Scratch, "product")
	if err := c.runSteps(ctx, job, at, j, product); err != nil {
		return compile.Product{}, err
	}
	entries, err := listFiles(product)
	if err != nil {
		return compile.Product{}, err
	}
	result, err := j.Finish(entries)
	result.Image, result.ImageDigest = c.Image, c.pinned.Digest
	return result, err
}

// runSteps runs the job's steps on a temporary volume and extracts their output into productDir.
func (c *Container) runSteps(ctx context.Context, job Compilation, at compile.Place, j *compile.Job, productDir string) (err error) {
	input := filepath.Join(job.Scratch, "input.tar")
	if err := c.writeInputTar(input, j.Source); err != nil {
		return err
	}
	volume, err := c.Engine.MakeVolume(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Engine.RemoveVolume(ctx, volume)) }()
	for _, name := range compile.Caches(c.Language) {
		if err := c.Engine.ExpireVolume(ctx, cacheVolumeName(c.Owner, c.Language, name), CacheAge); err != nil {
			return err
		}
	}
	for i, s := range j.Steps {
		spec := engine.RunSpec{
			Image: c.imageTag(), Command: s.Args, Directory: s.Directory(at), Limits: c.Limits, Network: "none",
			Env:    append([]string{c.pathVariable(), "HOME=" + at.Home, "TMPDIR=" + at.Tmp}, s.Env...),
			Mounts: []engine.Mount{{Volume: volume, Target: workMount}},
		}
		if s.Network {
			spec.Network = "bridge"
		}
		for _, name := range compile.Caches(c.Language) {
			spec.Mounts = append(spec.Mounts, engine.Mount{
				Volume: cacheVolumeName(c.Owner, c.Language, name), Target: at.Cache(name), ReadOnly: !s.Caches,
			})
		}
		var in *os.File
		if i == 0 {
			if in, err = os.Open(input); err != nil {
				return err
			}
			spec.In = []engine.Input{{Directory: workMount, Tar: in}}
		}
		if i == len(j.Steps)-1 {
			spec.Out, spec.Take = j.Collect, func(r io.Reader) error { return unpackOutput(r, productDir, job.Limit) }
		}
		output := &stepOutput{log: job.Log}
		err := c.Engine.Run(ctx, spec, output.writeLine)
		if in != nil {
			in.Close()
		}
		if exit, ok := errors.AsType[*engine.ExitError](err); ok {
			err = &exitError{program: s.Args[0], status: exit.Status, summary: output.summary}
		}
		if err != nil {
			return wrapStepError(s, err)
		}
	}
	return nil
}

// writeInputTar writes the tar file that populates the build container's volume. It contains the source
// files, empty working directories and the CA bundle, if any.
func (c *Container) writeInputTar(name string, source []archive.Entry) error {
	all := make([]archive.Entry, 0, len(source)+5)
	for _, e := range source {
		e.Name = path.Join("src", e.Name)
		all = append(all, e)
	}
	for _, dir := range []string{"src", "out", "home", "tmp"} {
		all = append(all, archive.Entry{Name: dir, Kind: archive.Directory})
	}
	if c.CABundle != "" {
		ca, err := os.ReadFile(c.CABundle)
		if err != nil {
			return fmt.Errorf("read CA bundle: %w", err)
		}
		all = append(all, archive.Text("ca.pem", string(ca)))
	}
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	return errors.Join(archive.PackContext(f, all), f.Close())
}
