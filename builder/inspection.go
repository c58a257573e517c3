package builder

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"runtime/debug"
	"sync"
	"time"

	"github.com/mesh-control/mesh/builder/inspect"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/git"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/schema"
)

// concurrentInspections is the number of projects that a worker reads at once, so that one slow server delays no other launch.
const concurrentInspections = 2

// maxInspectionResult leaves room in a broker message for the encoding of the sealed result.
const maxInspectionResult = bus.MaxBody / 2

// RunInspections reads the projects that operators want to launch, until ctx is cancelled or the connection is closed.
// [Worker.Run] calls it. A builder without a key reads none.
func (w *Worker) RunInspections(ctx context.Context) {
	if w.Builder.Open == nil || w.Builder.OpenAccess == nil {
		return
	}
	var consumers sync.WaitGroup
	for range concurrentInspections {
		consumers.Go(func() { _ = w.Bus.ConsumeOptional(ctx, bus.Inspections, w.handleInspection) }) // fails only with bus.ErrClosed
	}
	consumers.Wait()
}

func (w *Worker) handleInspection(ctx context.Context, d bus.Delivery) error {
	var job inspection.Job
	if err := json.Unmarshal(d.Body, &job); err != nil {
		return bus.Reject(fmt.Errorf("decode an inspection job: %w", err))
	}
	answer := inspection.Answer{ID: job.ID, Protocol: schema.Protocol}
	task, err := w.Builder.openInspection(job)
	if err == nil {
		answer.Result, err = sealInspectionResult(job, task, w.Builder.inspect(ctx, task, d.Attempts))
	}
	if err != nil {
		answer.Error = err.Error()
	}
	body, err := json.Marshal(answer)
	if err != nil {
		return bus.Reject(err)
	}
	err = w.Bus.Publish(ctx, bus.Message{
		Exchange: bus.Answers, Key: bus.KeyBuildProgress(job.ID), CorrelationID: job.ID, Type: inspection.AnswerType, Body: body,
	})
	if errors.Is(err, bus.ErrUnrouted) { // no controller waits for it
		return nil
	}
	return err
}

// openInspection decrypts this builder's task, and the stored credential in it.
func (b *Builder) openInspection(job inspection.Job) (task inspection.Task, _ error) {
	data, err := b.OpenAccess(job.Subject(), job.Tasks[b.Name])
	if err != nil {
		return task, fmt.Errorf("decrypt the job: %w", err)
	}
	if json.Unmarshal(data, &task) != nil {
		return task, errors.New("decode the job: invalid JSON") // the parser's message could quote a secret
	}
	if task.Credential != nil || task.StoredCredential == nil {
		return task, nil
	}
	if data, err = b.Open(task.Repository, *task.StoredCredential); err != nil {
		return task, fmt.Errorf("decrypt the repository's credential: %w", err)
	}
	if json.Unmarshal(data, &task.Credential) != nil {
		return task, errors.New("decode the repository's credential: invalid JSON")
	}
	return task, nil
}

// inspect reads a project. A project that crashes its reader must not stop the builds, or crash one builder after another.
func (b *Builder) inspect(ctx context.Context, task inspection.Task, earlierAttempts int64) (result inspection.Result) {
	if earlierAttempts > 1 {
		return refusedInspection("a builder stopped twice while reading the project")
	}
	defer func() {
		if recover() != nil { // the value could quote a secret
			b.Log.Error("panic while reading a project", "stack", string(debug.Stack()))
			result = refusedInspection("the builder failed to read the project; its log has the details")
		}
	}()
	ctx, cancel := context.WithTimeout(git.WithServers(ctx, task.Servers), inspection.Timeout)
	defer cancel()
	toolchains := ownToolchains(b.Toolchains)
	if task.Toolchain == "" {
		return inspect.Inspector{Work: b.buildsDir(), Limit: b.MaxClone, Policy: b.SourcePolicy, Toolchains: toolchains}.Inspect(ctx, task.Request)
	}
	version, err := toolchains.OwnVersion(ctx, task.Name, task.Toolchain)
	if err != nil {
		return refusedInspection(err.Error())
	}
	return inspection.Result{Toolchain: &version}
}

func refusedInspection(message string) inspection.Result {
	return inspection.Result{Refusal: &schema.LaunchError{Message: message, Hints: []string{"run mesh launch in a directory with the project's files"}}}
}

func sealInspectionResult(job inspection.Job, task inspection.Task, result inspection.Result) (schema.Sealed, error) {
	data, err := json.Marshal(result)
	if len(data) > maxInspectionResult {
		data, err = json.Marshal(refusedInspection(fmt.Sprintf("the project's module and variables exceed %d MiB", maxInspectionResult>>20)))
	}
	if err != nil {
		return schema.Sealed{}, fmt.Errorf("encode the result: %w", err)
	}
	return pki.Seal(task.AnswerKey, job.Subject(), data)
}

// toolchainLookupTimeout keeps the download of a large image from delaying a plan.
const toolchainLookupTimeout = 30 * time.Second

// ownToolchains holds the toolchains of a builder's settings, by language.
type ownToolchains map[string]toolchain.Toolchain

// OwnVersion returns the version of the toolchain that chooseToolchain prefers to the official images, or "".
func (all ownToolchains) OwnVersion(ctx context.Context, _, language string) (string, error) {
	own := all[language]
	if own == nil {
		return "", fmt.Errorf("this builder has no toolchain for %.40q", language)
	}
	if isOfficialImage(own, language) {
		return "", nil
	}
	ctx, cancel := context.WithTimeout(ctx, toolchainLookupTimeout)
	defer cancel()
	c, contained := own.(*toolchain.Container)
	if !contained {
		return own.Version(ctx)
	}
	separate, err := c.WithImage(ctx, c.Image) // a running build must keep the image that c has pinned
	if err != nil {
		return "", err
	}
	return separate.Version(ctx)
}
