package builder

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/mesh-control/mesh/builder/clone"
	"github.com/mesh-control/mesh/builder/compile"
	"github.com/mesh-control/mesh/builder/fault"
	"github.com/mesh-control/mesh/builder/plan"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/build/recipe"
	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/project/composefile"
	"github.com/mesh-control/mesh/internal/project/modulecheck"
	"github.com/mesh-control/mesh/registry"
	"github.com/mesh-control/mesh/schema"
)

// moduleFile is the file that defines a module.
const moduleFile = "module.json"

const remedyCheck = "run mesh module check to find such errors before committing"

// buildRun holds the state of one build.
type buildRun struct {
	builder *Builder
	job     schema.Job
	log     *buildLog
	result  schema.Result

	dir         string // this build's temporary directory
	phase       schema.Phase
	memory      int64 // the memory limit of image builds
	clone       *clone.Clone
	path        string // module directory in the repository; "" is the root
	module      *schema.Module
	compose     *schema.BuiltCompose // nil unless module was expanded from a Compose project
	volumesFrom []composefile.VolumesFrom
	mistakes    modulecheck.Findings
	url         string                     // the module's address, if a build argument has it
	versions    map[string]string          // versions of the toolchains in use, by [recipe.ToolchainKey]
	toolchains  map[string]bundleToolchain // by artifact
	variableIDs map[string]string          // see [schema.Manifest.VariableIDs]
	recipe      string
	engine      string // BuildKit's name and version; empty until the build uses it
	access      schema.BuildAccess
	networked   map[string]bool // whether each artifact, by name, was built with network access
	platform    string          // the platform that a bundle is being built for
	plan        []plan.Step
	staged      map[string]*stagedArtifact
	stored      *schema.Manifest // the current manifest, if the job verifies it
	// unchanged is the module's current manifest if it was built from the same inputs, and nil otherwise.
	unchanged *schema.Manifest
	done      bool // skip the remaining phases

	profiles map[string]schema.BuiltProfile // complete after the build phase

	toolchainImages map[string]toolchain.Image // by reference
	recordedDigests map[string]string          // see [registry.UpstreamOptions.Digests]
	tagLookups      map[string]<-chan string   // the digest that each kept image's tag has now, or "" if that is unknown

	staticServer schema.Built     // the web server, if a container runs a static site
	site         *compile.Product // the current artifact's files, if it is a site that was already built for another platform
}

// runPhases runs the build's phases in order, and always removes the build directory afterwards.
func (r *buildRun) runPhases(ctx context.Context) (err error) {
	if r.dir, err = r.createBuildDir(); err != nil {
		return fault.Failed(ReasonWorkingDirectory, "", "create build directory: %w", err)
	}
	defer func() {
		if r.clone != nil {
			_ = r.clone.Close()
		}
		if removeErr := removeAll(r.dir); removeErr != nil {
			r.builder.logger().Warn("failed to remove the build directory", "build", r.job.ID, "error", removeErr)
		}
	}()
	if ctx, err = r.loadBuildAccess(ctx); err != nil {
		return err
	}
	type step struct {
		phase schema.Phase
		do    func(context.Context) error
	}
	steps := []step{
		{schema.PhaseClone, r.cloneRepository},
		{schema.PhaseRead, r.readModule},
		{schema.PhasePlan, r.planArtifacts},
	}
	if r.job.Promote != nil {
		steps = append(steps, step{schema.PhaseVerify, r.promoteArtifacts})
	} else {
		steps = append(steps, step{schema.PhaseBuild, r.buildArtifacts}, step{schema.PhaseVerify, r.verifyArtifactsAndAssembleManifest})
	}
	steps = append(steps, step{schema.PhasePublish, r.publishArtifactsAndManifest})
	for _, s := range steps {
		if r.done {
			return nil
		}
		if err := r.runPhase(ctx, s.phase, "", s.do); err != nil {
			return err
		}
	}
	return nil
}

// runPhase reports the start of a phase, runs it and records its duration.
func (r *buildRun) runPhase(ctx context.Context, phase schema.Phase, artifact string, do func(context.Context) error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	r.phase = phase
	if artifact == "" {
		if r.builder.OnPhase != nil {
			r.builder.OnPhase(phase)
		}
		r.logf("", "")
	}
	started := time.Now()
	err := do(ctx)
	r.result.Phases = append(r.result.Phases, schema.PhaseTime{Phase: phase, Artifact: artifact, Millis: time.Since(started).Milliseconds()})
	return err
}

func (r *buildRun) logf(artifact, format string, args ...any) {
	line := format
	if len(args) > 0 {
		line = fmt.Sprintf(format, args...)
	}
	r.log.writeLine(r.phase, artifact, line)
}

// Printf implements [clone.Logger].
func (r *buildRun) Printf(format string, args ...any) { r.logf("", format, args...) }

func (r *buildRun) createBuildDir() (string, error) {
	if err := os.MkdirAll(r.builder.buildsDir(), 0o700); err != nil {
		return "", err
	}
	workDirMutex.Lock() // see expireCaches
	defer workDirMutex.Unlock()
	var suffix [6]byte
	_, _ = rand.Read(suffix[:])
	dir := filepath.Join(r.builder.buildsDir(), hex.EncodeToString(suffix[:]))
	return dir, os.Mkdir(dir, 0o700)
}

// cloneRepository fetches the commit that the job's ref currently points to.
func (r *buildRun) cloneRepository(ctx context.Context) error {
	if strings.HasPrefix(r.job.Path, "/") || strings.Contains("/"+r.job.Path+"/", "/../") {
		return fault.Refused(ReasonPathOutside, "use a path relative to the repository's root", "path %q is outside the repository", r.job.Path)
	}
	r.path = strings.Trim(path.Clean("/"+r.job.Path), "/")
	if w := r.job.Recipe; w != "" && !strings.HasPrefix(w, "sha256:") && w != RecipeVersion {
		return fault.Refused(ReasonOtherRecipe, "upgrade the builder and controller to the same release",
			"the job requires recipe version %s, but this builder has version %s", w, RecipeVersion)
	}
	req := clone.Request{
		Repository: r.job.Repository, From: r.builder.CloneFrom[r.job.Repository], Ref: r.job.Ref, Directory: r.dir,
		AllowLocal: r.builder.AllowLocal, Limit: r.builder.MaxClone, Log: r, Policy: r.builder.SourcePolicy, Generated: &r.job.Generated,
	}
	if err := r.unsealGitCredential(&req); err != nil {
		return err
	}
	c, err := clone.Get(ctx, req)
	if err != nil {
		return err
	}
	r.clone = c
	r.result.Commit, r.result.Ref = c.Commit, c.Ref
	r.logf("", "cloned %s at %s, commit %s, into %s", r.result.Repository, c.Ref, c.Commit, filepath.Base(r.dir))
	return nil
}

func (r *buildRun) unsealGitCredential(req *clone.Request) error {
	if len(r.job.Credentials) == 0 {
		return nil // clone anonymously; the server refuses if the repository is private
	}
	sealed, ok := r.job.Credentials[r.builder.Name]
	if !ok || r.builder.Open == nil {
		return fault.Refused(ReasonCredential, "mesh builder issue --node "+r.builder.Name+" and push to that node, then build again",
			"the repository credential is not sealed to builder %s", r.builder.Name)
	}
	data, err := r.builder.Open(r.job.Repository, sealed)
	if err != nil {
		return fault.Refused(ReasonCredential, "seal the repository's credential to this builder again", "decrypt repository credential: %w", err)
	}
	var c git.Credential
	if err := json.Unmarshal(data, &c); err != nil {
		return fault.Refused(ReasonCredential, "set the repository's credential again", "decode repository credential: invalid JSON")
	}
	for _, secret := range git.Secrets(&c) {
		r.log.addSecretToRedact(secret)
	}
	req.Credential = &c
	return nil
}

// readModule parses module.json, then hashes the source tree and the recipe (build rules and toolchain
// versions). If the module's current manifest has the same two hashes, nothing has changed and the build ends
// early.
func (r *buildRun) readModule(ctx context.Context) error {
	file := path.Join(r.path, moduleFile)
	data, err := r.clone.Read(file)
	if errors.Is(err, clone.ErrNotFound) {
		return fault.Failed(ReasonNoModule, "specify a directory that contains a "+moduleFile,
			"no %s at path %q of repository %s, commit %s (looked for %s)", moduleFile, r.path, r.result.Repository, r.clone.Commit, file)
	}
	if err != nil {
		return err
	}
	if r.module, err = schema.ParseModule(file, data); err != nil {
		return fault.Failed(ReasonInvalidModule, remedyCheck, "%w", err)
	}
	r.mistakes = modulecheck.Check(file, data, r.module)
	if err := r.nameModule(); err != nil {
		return err
	}
	if err := r.moduleWithClonedFiles().CheckInputs(); err != nil {
		return err
	}
	if r.result.Tree, err = r.clone.SourceHash(r.path, r.module.Inputs); err != nil {
		return err
	}
	if err := r.expandCompose(ctx); err != nil {
		return err
	}
	if err := r.applyDeclarations(); err != nil {
		return err
	}
	if err := r.expandBuildArgs(); err != nil {
		return err
	}
	if err := r.applyBuildVariables(); err != nil {
		return err
	}
	if r.module.Resources, err = r.moduleWithClonedFiles().InlineFiles(); err != nil {
		return err
	}
	if r.profiles, err = r.moduleWithClonedFiles().InlineProfiles(); err != nil {
		return err
	}
	if r.job.Promote != nil { // it needs no toolchain, and must not reuse the module's own build of the same files
		return nil
	}
	r.keepImages(ctx)
	if err := r.useRecordedDigests(ctx); err != nil {
		return err
	}
	if r.versions, err = r.toolchainVersions(ctx); err != nil {
		return err
	}
	if err := r.checkToolchainsUpdated(); err != nil {
		return err
	}
	r.recipe = recipe.For(r.versions)
	if w := r.job.Recipe; strings.HasPrefix(w, "sha256:") && w != r.recipe {
		return fault.Refused(ReasonOtherRecipe, "upgrade the builder and controller to the same release",
			"the job requires recipe %s, but this builder computed %s", w, r.recipe)
	}
	r.logf("", "module %s, tree %s, recipe %s", r.module.Name, r.result.Tree, r.recipe)
	return r.skipIfUnchanged(ctx)
}

// applyDeclarations gives the module the commit's Procfile and language versions.
func (r *buildRun) applyDeclarations() error {
	declared, warnings, err := r.moduleWithClonedFiles().WithDeclarations()
	if err != nil {
		return err
	}
	for _, warning := range warnings {
		r.logf("", "warning: %s", warning)
	}
	r.module = declared.Module
	return nil
}

func (r *buildRun) expandBuildArgs() error {
	if modulecheck.BuildsWithRoute(r.module) {
		if r.url = r.job.URL; r.url == "" {
			return fault.Refused(ReasonInvalidModule, "give a container a route with a port; then run mesh repo refresh, and build again",
				"a build argument refers to the module's address, which the controller has not sent")
		}
	}
	modulecheck.ExpandBuildArgs(r.module, modulecheck.BuildValues{Commit: r.clone.Commit, URL: r.url})
	return nil
}

// nameModule determines the name to publish the module under. An environment gets only the name in its job;
// otherwise a commit pushed after the request could publish to another module's registry repository.
func (r *buildRun) nameModule() error {
	name, err := schema.NameInEnvironment(r.module.Name, r.job.Environment)
	switch {
	case err != nil:
		return fault.Failed(ReasonInvalidModule, "", "%w", err)
	case (r.job.Environment != "" || r.job.Promote != nil) && name != r.job.Module:
		return fault.Refused(ReasonInvalidModule, "mesh repo refresh, then build "+name, "module %s was renamed to %s", r.job.Module, name)
	case r.job.Module != "" && name != r.job.Module:
		r.logf("", "module.json names the module %s, but the job names it %s", name, r.job.Module)
	}
	r.module.Name, r.result.Module = name, name
	return nil
}

// skipIfUnchanged finishes the build early if the current manifest was built from the same tree and recipe,
// and the registry still has all of its content.
func (r *buildRun) skipIfUnchanged(ctx context.Context) error {
	current := r.job.Current
	if current == nil || r.job.NoCache || r.builder.Registry == nil || current.Tree != r.result.Tree || current.Recipe != r.recipe {
		return nil
	}
	missing, err := r.builder.Registry.MissingContent(ctx, registry.ManifestRepository(r.module.Name), current.Digest)
	if len(missing) > 0 {
		r.logf("", "the registry no longer has %s: building it again", strings.Join(missing, ", "))
		return nil
	}
	var manifest schema.Manifest
	if err == nil {
		manifest, err = r.builder.Registry.Manifest(ctx, r.module.Name, current.Digest)
	}
	if err != nil {
		return fault.Failed(ReasonPublish, "check that the registry is reachable", "%w", err)
	}
	if manifest.Source.Repository != r.job.Repository || manifest.Source.Path != r.job.Path {
		r.logf("", "the current manifest was built from another source (repository %s, path %s): building it again",
			manifest.Source.Repository, manifest.Source.Path)
		return nil
	}
	if manifest.URL != r.url || !maps.Equal(manifest.VariableIDs, r.variableIDs) {
		r.logf("", "the current manifest was built for another address or with other variables: building it again")
		return nil
	}
	if r.job.Verify {
		r.stored = &manifest
	}
	if missing := r.platformsMissingFrom(&manifest); len(missing) > 0 {
		r.logf("", "the current manifest lacks %s: building it again", strings.Join(missing, ", "))
		return nil
	}
	if format, ok := recipe.UsedToolchains(&manifest)[recipe.Images]; ok && format != recipe.ImageFormat {
		r.logf("", "the current manifest's images use another release's image format: building them again")
		return nil
	}
	changedBase, err := r.findChangedImage(ctx, &manifest)
	if err != nil && r.job.UpdateImages {
		return classifyUpstreamError(err)
	}
	if err != nil {
		return fault.Failed(ReasonPublish, "check that the registry is reachable", "%w", err)
	}
	if changedBase != "" {
		r.logf("", "image %s has changed since the last build: building it again", changedBase)
		return nil
	}
	if !r.usesTrustedImages(ctx, &manifest) {
		return nil
	}
	if outdated, err := r.hasOtherSupervisor(ctx, &manifest); err != nil {
		return err
	} else if outdated {
		r.logf("", "mesh-vm has changed since the last build: building it again")
		return nil
	}
	// Set the module's "newest" registry tag even though the module is unchanged. The tag may be missing,
	// because older Mesh versions did not set it. It may also point to a build that the controller never
	// accepted.
	if !r.job.Candidate {
		if err := r.builder.Registry.SetNewest(ctx, r.module.Name, current.Digest); err != nil {
			return fault.Failed(ReasonPublish, "check that the registry is reachable", "%w", err)
		}
	}
	r.logf("", "unchanged: manifest %s was built from this tree by this recipe", current.Digest)
	if err := r.describeImages(ctx, &manifest); err != nil {
		return err
	}
	r.unchanged = &manifest
	if !r.job.Verify {
		r.finishWithExistingManifest()
	}
	return nil
}

// finishWithExistingManifest ends the build with the outcome "unchanged". It reuses the module's current
// manifest and discards the new artifacts. Keeping those artifacts would give a non-reproducible module a new
// version on every build.
func (r *buildRun) finishWithExistingManifest() {
	r.result.Outcome, r.result.Digest, r.result.Manifest = schema.OutcomeUnchanged, r.job.Current.Digest, r.unchanged
	r.done = true
}

// finalizeResult adds the error, log and end time to the result and returns it.
func (r *buildRun) finalizeResult(ctx context.Context, err error) schema.Result {
	if err != nil {
		r.result.Digest, r.result.Manifest, r.result.Provenance = "", nil, ""
		r.result.Outcome, r.result.Error = r.classifyBuildFailure(ctx, err)
		r.result.Error.Message = r.log.redact(r.result.Error.Message)
		if missing, ok := errors.AsType[*registry.UnpublishedError](err); ok && r.job.ReportBase {
			r.result.Error.Base = missing.Module
		}
		r.logf("", "%s: %s: %s", r.result.Outcome, r.result.Error.Reason, r.result.Error.Message)
	}
	if err == nil && r.job.Toolchains != nil {
		r.result.Toolchains = r.toolchainDigests()
	}
	r.result.Log = r.log.tailText()
	r.result.Ended = time.Now().UTC()
	return r.result
}

func (r *buildRun) classifyBuildFailure(ctx context.Context, err error) (schema.Outcome, *schema.BuildError) {
	var diskErr *fault.Error
	switch {
	case ctx.Err() == nil:
		return toBuildError(err)
	case errors.As(context.Cause(ctx), &diskErr):
		return toBuildError(diskErr)
	case errors.Is(context.Cause(ctx), errDeadline):
		return schema.OutcomeFailed, &schema.BuildError{
			Reason: ReasonDeadline, Message: "deadline exceeded in phase " + string(r.phase),
			Remedy: "raise the build's time limit, or make the build faster",
		}
	}
	if r.phase == "" {
		return schema.OutcomeCancelled, &schema.BuildError{Reason: ReasonCancelled, Message: "cancelled before the build started"}
	}
	return schema.OutcomeCancelled, &schema.BuildError{Reason: ReasonCancelled, Message: "cancelled in phase " + string(r.phase)}
}
