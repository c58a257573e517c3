package builder

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync"
	"time"

	"github.com/mesh-control/mesh/builder/clone"
	"github.com/mesh-control/mesh/builder/engine"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/build/recipe"
	"github.com/mesh-control/mesh/internal/git/giturl"
	"github.com/mesh-control/mesh/internal/lock"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// RecipeVersion is the version of the build rules that this builder implements.
const RecipeVersion = recipe.Version

// DefaultDeadline is the time limit for a job that sets no deadline.
const DefaultDeadline = time.Hour

// DefaultMaxArtifact is the default size limit of an artifact, in bytes.
const DefaultMaxArtifact = 8 << 30

// DefaultMinFree is the default for [Builder.MinFree], in bytes.
const DefaultMinFree = 1 << 30

// Subdirectories of a builder's working directory. Builds is emptied at startup. Caches is emptied when it is
// older than [toolchain.CacheAge].
const (
	Builds = "builds"
	Caches = "cache"
)

// Builder builds modules, one at a time. Name and Work are required, and so is Registry for publishing. Call
// [Builder.Start] before the first build.
type Builder struct {
	Name string
	// Work is the working directory. Only the builders of one process may share it, and then only one is started.
	Work string
	// Registry stores the build output. If it is nil, nothing is published.
	Registry *registry.Client
	// Renew, if set, is called before each build so that the caller can pick up a changed registry address.
	Renew func()
	// BuildKit is the address of a buildkitd, such as unix:///run/buildkit/buildkitd.sock. Without
	// one, image artifacts fail.
	BuildKit string
	Network  Network
	// SourcePolicy restricts the servers of submodules and Git LFS objects. If it is nil, all are allowed.
	SourcePolicy clone.AddressPolicy
	// Engine runs toolchain containers. It is nil if no container engine is configured.
	Engine *engine.Engine
	// Toolchains maps each supported bundle language to its toolchain.
	Toolchains map[string]toolchain.Toolchain
	// AllowLocal permits local directories as repositories. It is for builders run from the command line.
	AllowLocal bool
	// CloneFrom maps a repository URL to a local directory to clone instead, and requires AllowLocal. The
	// module manifest still records the original URL.
	CloneFrom map[string]string
	// Open decrypts the sealed credential of the repository at url. If it is nil, jobs with a credential are
	// refused.
	Open func(url string, sealed schema.Sealed) ([]byte, error)
	// OpenAccess decrypts a job's registry logins and build secrets ([schema.BuildAccess]). If it is nil,
	// jobs that include them are refused.
	OpenAccess func(url string, sealed schema.Sealed) ([]byte, error)
	// SigningKey returns the key that signs provenance. If it is nil, no provenance is published.
	SigningKey  func() (ed25519.PrivateKey, error)
	MaxArtifact int64
	MaxClone    int64
	// MinFree is the number of bytes that must stay free on each disk that a build writes to, or the build is
	// aborted. Zero means DefaultMinFree or 5% of the disk, whichever is less.
	MinFree int64
	// Limits are the resource limits of image builds and toolchain containers.
	Limits engine.Limits
	// OnPhase is called at the start of each phase. Tests use it to stop a builder at that point.
	OnPhase func(schema.Phase)
	Log     *slog.Logger

	lock io.Closer
}

// Start locks the working directory and removes the leftovers of previous runs.
func (b *Builder) Start(ctx context.Context) error {
	if b.Log == nil {
		b.Log = slog.New(slog.DiscardHandler)
	}
	if err := os.MkdirAll(b.buildsDir(), 0o700); err != nil {
		return fmt.Errorf("create working directory: %w", err)
	}
	lockFile, err := lock.Exclusive(filepath.Join(b.Work, "lock"))
	if errors.Is(err, lock.ErrHeld) {
		return fmt.Errorf("lock working directory %s: another builder uses it", b.Work)
	}
	if err != nil {
		return fmt.Errorf("lock working directory: %w", err)
	}
	b.lock = lockFile
	leftovers, err := os.ReadDir(b.buildsDir())
	if err != nil {
		return fmt.Errorf("clean working directory: %w", err)
	}
	for _, dir := range leftovers {
		if err := removeAll(filepath.Join(b.buildsDir(), dir.Name())); err != nil {
			return fmt.Errorf("clean working directory: %w", err)
		}
		b.Log.Info("removed an unfinished build", "build", dir.Name())
	}
	if b.Engine != nil {
		_, err := b.engineDataDir(ctx)
		if err == nil {
			err = b.Engine.Sweep(ctx)
		}
		if err != nil {
			// Not fatal: only the builds that need the container engine will fail.
			b.Log.Warn("failed to remove leftovers from the container engine", "error", err)
		}
	}
	return nil
}

// Close unlocks the working directory.
func (b *Builder) Close() error {
	if b.lock == nil {
		return nil
	}
	return b.lock.Close()
}

// AboutImages returns a one-line description of how this builder builds images, or "" if it cannot build
// them.
func (b *Builder) AboutImages() string {
	switch {
	case b.BuildKit == "":
		return ""
	case b.Network.Enabled:
		return "image builds on BuildKit, network on"
	}
	return "image builds on BuildKit, network off"
}

// workDirMutex guards the files that the builders of this process share in their working directory.
var workDirMutex sync.Mutex

func (b *Builder) buildsDir() string { return filepath.Join(b.Work, Builds) }

// expireCaches deletes the caches in the working directory once they are older than [toolchain.CacheAge]. The
// modification time of the file "since" records when they were created. They stay while another build may use them.
func (b *Builder) expireCaches() error {
	workDirMutex.Lock()
	defer workDirMutex.Unlock()
	if running, _ := os.ReadDir(b.buildsDir()); len(running) > 0 {
		return nil
	}
	dir := filepath.Join(b.Work, Caches)
	since := filepath.Join(dir, "since")
	switch info, err := os.Stat(since); {
	case err == nil && time.Since(info.ModTime()) < toolchain.CacheAge:
		return nil
	case err == nil:
		if err := removeAll(dir); err != nil {
			return err
		}
	case !errors.Is(err, os.ErrNotExist):
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return os.WriteFile(since, nil, 0o600)
}

// Build runs a job and returns its result. If progress is not nil, it is called with every log line, never
// concurrently.
func (b *Builder) Build(ctx context.Context, job schema.Job, progress func(schema.Progress)) (result schema.Result) {
	r := &buildRun{
		builder: b, job: job, platform: nativePlatform, networked: map[string]bool{}, memory: b.Limits.CurrentMemory(),
		toolchainImages: map[string]toolchain.Image{}, recordedDigests: map[string]string{},
		log: &buildLog{builder: b.Name, id: job.ID, listener: progress},
		result: schema.Result{
			Schema: schema.Version, ID: job.ID, Repository: giturl.Redact(job.Repository), Path: job.Path, Ref: job.Ref,
			Module: job.Module, Builder: b.Name, Started: time.Now().UTC(),
		},
	}
	limit := time.Now().Add(DefaultDeadline)
	if !job.Deadline.IsZero() {
		limit = job.Deadline
	}
	ctx, cancel := context.WithDeadlineCause(ctx, limit, errDeadline)
	defer cancel()
	if b.checkFreeSpace(b.Work) != nil {
		b.pruneBuildCache(ctx)
	}
	watched, stop := b.cancelOnLowDiskSpace(ctx)
	defer stop()
	if b.Renew != nil {
		b.Renew()
	}
	if err := b.expireCaches(); err != nil {
		b.logger().Warn("failed to expire build caches", "error", err)
	}
	result = r.finalizeResult(watched, r.runWithRecover(watched))
	if result.Error != nil && result.Error.Reason == ReasonDiskShort && r.engine != "" {
		b.pruneBuildCache(ctx)
	}
	return result
}

var errDeadline = errors.New("build deadline exceeded")

// runWithRecover runs the build and converts a panic to an error, so that a bug fails only this job.
func (r *buildRun) runWithRecover(ctx context.Context) (err error) {
	defer func() {
		if p := recover(); p != nil {
			r.builder.logger().Error("build panicked", "build", r.job.ID, "error", p, "stack", string(debug.Stack()))
			err = fault.Failed(ReasonInternal, "", "builder panicked: %v", p)
		}
	}()
	return r.runPhases(ctx)
}

func (b *Builder) logger() *slog.Logger {
	if b.Log == nil {
		return slog.New(slog.DiscardHandler)
	}
	return b.Log
}

// removeAll is like [os.RemoveAll], but also removes directories that a toolchain made read-only.
func removeAll(dir string) error {
	if err := os.RemoveAll(dir); err == nil {
		return nil
	}
	_ = filepath.WalkDir(dir, func(p string, d os.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			_ = os.Chmod(p, 0o700)
		}
		return nil
	})
	return os.RemoveAll(dir)
}
