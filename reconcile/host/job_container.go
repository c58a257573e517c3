package host

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/clock"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/schema"
)

// resolve unseals the run's resources. The job is the last one.
func (j *jobRun) resolve() []DesiredResource {
	container := j.in.Job
	container.Type, container.Restart = schema.TypeContainer, "no"
	declared := append(withoutJobs(j.in.Paths), container)
	resources := j.resolver.resolveResources(declared, declared)
	job := &resources[len(resources)-1]
	job.Type, job.run = schema.TypeJob, j.in.Run
	return resources
}

// create creates the run's container without starting it. It fails once the run's StartBy has passed.
func (j *jobRun) create(resources []DesiredResource) error {
	ctx, cancel := context.WithTimeout(j.wanted, j.in.StartBy.Sub(clock.Now()))
	defer cancel()
	plan := &modulePlan{paths: newPathResolver(j.layout, j.in.Paths), resources: resources}
	err := j.createContainer(ctx, plan)
	if errors.As(err, new(closedGateError)) {
		if !j.gate.awaitUnchangedData(ctx) {
			return err
		}
		err = j.createContainer(ctx, plan)
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return fmt.Errorf("node %s could not prepare the run by %s; check its connection and its clock", j.cfg.Node, j.in.StartBy.Format(time.RFC3339))
	}
	return err
}

func (j *jobRun) createContainer(ctx context.Context, p *modulePlan) error {
	job := p.resources[len(p.resources)-1]
	if err := errors.Join(job.Err, j.cleanUp(ctx), j.configureRegistry()); err != nil {
		return err
	}
	if err := j.pullImageIfMissing(ctx, job); err != nil {
		return err
	}
	copies := jobFiles{jobService: j.jobService, plan: p, root: path.Join(jobFilesPath, j.in.Run, "root")}
	job, err := copies.prepare(ctx, job)
	if err != nil {
		return err
	}
	handover, err := j.factory.startFileHandover(ctx, p, job, nil)
	if err != nil {
		return err
	}
	definition, err := j.factory.containerDefinition(ctx, p, handover.w)
	if err != nil {
		return err
	}
	definition.Name, definition.Labels[engine.LabelRun] = j.containerName(), j.in.Run
	definition.Resource.Health = &schema.Health{Disable: true}
	id, err := j.engine.Create(ctx, definition)
	// The image or network may just have been pruned, or the engine has just finished a killed host's request.
	if err != nil && backoff.Sleep(ctx, time.Second) && errors.Join(j.removeContainer(ctx), j.pullImageIfMissing(ctx, job)) == nil {
		id, err = j.engine.Create(ctx, definition)
	}
	if err != nil {
		return err
	}
	return errors.Join(handover.finish(ctx, id), j.containerFiles.chownContainerFiles(ctx, job, id), copies.chownSecrets(ctx, id))
}

func (j *jobRun) pullImageIfMissing(ctx context.Context, job DesiredResource) error {
	reference, missing := j.prefetcher.lookupImage(ctx, job.Image)
	if !missing {
		return nil
	}
	return downloadError(j.prefetcher.pullNow(ctx, reference))
}

// configureRegistry covers runs that precede the node's first declaration.
func (j *jobRun) configureRegistry() error {
	if d := j.node.currentDeclaration(); d != nil && d.Host.Config[schema.ConfigArtifactStore] != nil {
		return nil
	}
	if j.in.Registry == nil {
		return nil
	}
	config := map[string]json.RawMessage{schema.ConfigArtifactStore: j.in.Registry}
	return j.store.configure(schema.Declaration{Host: schema.HostSection{Config: config}})
}

func (j *jobRun) removeContainer(ctx context.Context) error {
	if j.engine == nil {
		return nil
	}
	return j.engine.RemoveWithVolumes(ctx, j.containerName())
}

func (j *jobRun) cleanUp(ctx context.Context) error {
	if err := j.removeContainer(ctx); err != nil {
		return err
	}
	return os.RemoveAll(j.layout.Path(path.Join(jobFilesPath, j.in.Run)))
}
