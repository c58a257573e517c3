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
	resources := j.host.resolver.resolveResources(declared, declared)
	job := &resources[len(resources)-1]
	job.Type, job.run = schema.TypeJob, j.in.Run
	return resources
}

// create creates the run's container without starting it. It fails once the run's StartBy has passed.
func (j *jobRun) create(resources []DesiredResource) error {
	ctx, cancel := context.WithTimeout(j.wanted, j.in.StartBy.Sub(clock.Now()))
	defer cancel()
	// The update is never run. It only provides the steps that jobs share with other containers.
	err := j.createContainer(ctx, &moduleUpdate{host: j.host, paths: newPathResolver(j.host.layout, j.in.Paths), resources: resources})
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		return fmt.Errorf("node %s could not prepare the run by %s; check its connection and its clock", j.host.cfg.Node, j.in.StartBy.Format(time.RFC3339))
	}
	return err
}

func (j *jobRun) createContainer(ctx context.Context, u *moduleUpdate) error {
	job := u.resources[len(u.resources)-1]
	if err := errors.Join(job.Err, j.cleanUp(ctx), j.configureRegistry()); err != nil {
		return err
	}
	if err := u.pullImageIfMissing(ctx, job); err != nil {
		return err
	}
	copies := jobFiles{update: u, root: path.Join(jobFilesPath, j.in.Run, "root")}
	job, err := copies.prepare(ctx, job)
	if err != nil {
		return err
	}
	handover, err := u.startFileHandover(ctx, job)
	if err != nil {
		return err
	}
	definition, err := u.containerDefinition(ctx, handover.w)
	if err != nil {
		return err
	}
	definition.Name, definition.Labels[engine.LabelRun] = j.containerName(), j.in.Run
	definition.Resource.Health = &schema.Health{Disable: true}
	id, err := j.host.engine.Create(ctx, definition)
	// The image or network may just have been pruned, or the engine has just finished a killed host's request.
	if err != nil && backoff.Sleep(ctx, time.Second) && errors.Join(j.removeContainer(ctx), u.pullImageIfMissing(ctx, job)) == nil {
		id, err = j.host.engine.Create(ctx, definition)
	}
	if err != nil {
		return err
	}
	return errors.Join(handover.finish(ctx, id), j.host.containerFiles.chownContainerFiles(ctx, job, id), copies.chownSecrets(ctx, id))
}

// configureRegistry covers runs that precede the node's first declaration.
func (j *jobRun) configureRegistry() error {
	if d := j.host.node.currentDeclaration(); d != nil && d.Host.Config[schema.ConfigArtifactStore] != nil {
		return nil
	}
	if j.in.Registry == nil {
		return nil
	}
	config := map[string]json.RawMessage{schema.ConfigArtifactStore: j.in.Registry}
	return j.host.store.configure(schema.Declaration{Host: schema.HostSection{Config: config}})
}

func (j *jobRun) removeContainer(ctx context.Context) error {
	if j.host.engine == nil {
		return nil
	}
	return j.host.engine.RemoveWithVolumes(ctx, j.containerName())
}

func (j *jobRun) cleanUp(ctx context.Context) error {
	if err := j.removeContainer(ctx); err != nil {
		return err
	}
	return os.RemoveAll(j.host.layout.Path(path.Join(jobFilesPath, j.in.Run)))
}
