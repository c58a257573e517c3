package releases

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
)

const (
	watchTimeout      = 10 * time.Second
	watchPollInterval = 250 * time.Millisecond // to notice changes that another controller made
)

func (s *service) apiMethods(ext *extension.Context) []extension.Method {
	s.ext = ext
	request := extension.Options{
		Filtered: true, Validate: extension.Valid(validateRequest),
		Resources: extension.On("module", func(in api.ReleaseIn) string { return in.Module }),
	}
	byID := extension.Options{LongPoll: true, Own: true} // the handler checks the permission on the release's module
	planned := extension.Options{LongPoll: true, Resources: extension.OnEach("node", func(in api.PlanIn) []string { return in.Nodes })}
	pushed := extension.Options{Resources: extension.OnEach("node", func(in api.PushIn) []string { return sortedKeys(in.Plans) })}
	// The rollback of a node can change any module's assignments, so it requires permission on the whole mesh.
	rollback := extension.Options{LongPoll: true}
	return []extension.Method{
		extension.Handle(api.DeliveryPlan, planned, s.planPush),
		extension.Handle(api.DeliveryPush, pushed, s.pushPlans),
		extension.Handle(api.DeliveryRollbackPlan, rollback, s.planNodeRollback),
		extension.Handle(api.DeliveryRollback, rollback, s.rollBackNode),
		extension.HandleInTwoSteps(api.ReleasePreview, request, s.preparePreview),
		extension.HandleInTwoSteps(api.ReleaseStart, request, s.prepareStart),
		extension.Handle(api.ReleaseWatch, byID, s.watch),
		extension.Handle(api.ReleaseCancel, byID, s.cancelByOperator),
		extension.Handle(api.ReleaseList, extension.Options{
			Filtered: true, Resources: extension.On("module", func(in api.ReleaseListIn) string { return in.Module }),
		}, list),
	}
}

func (s *service) cancelByOperator(ctx context.Context, c *extension.MethodContext, in api.ReleaseRef) (status api.Release, err error) {
	scope, err := authorizeRelease(ctx, c, api.ReleaseCancel.Action, in.ID)
	if err != nil {
		return status, err
	}
	err = c.Transact(ctx, func(tx pgx.Tx) (err error) {
		if err := checkCancellable(ctx, tx, in.ID); err != nil {
			return err
		}
		status, err = s.cancel(ctx, tx, in.ID, c.Caller.Name)
		return err
	})
	limitRelease(scope, &status)
	return status, err
}

func (s *service) watch(ctx context.Context, c *extension.MethodContext, in api.ReleaseWatchIn) (api.Release, error) {
	scope, err := authorizeRelease(ctx, c, api.ReleaseWatch.Action, in.ID)
	if err != nil {
		return api.Release{}, err
	}
	waiting, cancel := c.Linger(ctx, watchTimeout)
	defer cancel()
	for {
		changed := s.changed.Next()
		status, err := loadStatus(ctx, c.Store, in.ID)
		if err != nil || status.Done() || status.Revision > in.After || waiting.Err() != nil {
			limitRelease(scope, &status)
			return status, err
		}
		select {
		case <-waiting.Done():
		case <-changed:
		case <-time.After(watchPollInterval):
		}
	}
}
