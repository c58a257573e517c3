package builds

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/protocol/inspection"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/compose"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/schema"
)

const (
	// inspectionPoll limits one call's wait for a builder's answer.
	inspectionPoll = 10 * time.Second
	// inspectionStartTimeout limits the wait for a builder that is connecting, or for a credential that has just been set.
	inspectionStartTimeout = 5 * time.Second
	// inspectionLifetime includes some time in the queue.
	inspectionLifetime = inspection.Timeout + time.Minute
)

// pendingInspection is a job that this controller has sent.
type pendingInspection struct {
	id, caller string
	source     api.Inspection // the fields that do not come from the builder
	key        []byte         // opens the result
	deadline   time.Time
	answer     chan builderAnswer // holds the first one
}

type builderAnswer struct {
	builder string
	body    []byte
}

func (b *Builds) findInspection(id string) *pendingInspection {
	value, _ := b.inspections.Load(id)
	pending, _ := value.(*pendingInspection)
	return pending
}

func (b *Builds) startInspection(ctx context.Context, c *extension.MethodContext, request inspection.Request) (*pendingInspection, error) {
	if err := b.awaitInspector(ctx); err != nil {
		return nil, err
	}
	private, public, err := pki.NewSealingKey()
	if err != nil {
		return nil, err
	}
	id := rand.Text()
	body, err := b.encodeInspectionJob(ctx, c.Store, id, inspection.Task{Request: request, AnswerKey: public})
	if err != nil {
		return nil, err
	}
	_, origin := request.Snapshot()
	pending := &pendingInspection{
		id: id, caller: c.Caller.Name, source: api.Inspection{Repository: request.Repository, Ref: request.Ref, Origin: origin},
		key: private, deadline: time.Now().Add(inspectionLifetime), answer: make(chan builderAnswer, 1),
	}
	b.inspections.Store(id, pending)
	time.AfterFunc(inspectionLifetime+time.Minute, func() { b.inspections.Delete(id) }) // the caller may not return
	ctx, cancel := context.WithTimeout(ctx, inspectionPoll)
	defer cancel()
	if err := b.config.Bus.Publish(ctx, bus.Message{Exchange: bus.Orders, Key: bus.Inspections, CorrelationID: id, Type: "inspection", Body: body}); err != nil {
		return nil, &api.Error{Code: api.CodeUnavailable, Message: "send the project to a builder: " + err.Error(), Remedy: "mesh doctor checks the broker"}
	}
	return pending, nil
}

// awaitInspector fails unless a builder takes inspection jobs, and this controller receives their answers.
func (b *Builds) awaitInspector(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, inspectionStartTimeout)
	defer cancel()
	for {
		queue, err := b.config.Bus.Inspect(ctx, bus.Inspections)
		if err == nil && queue.Consumers > 0 && slices.Contains(b.config.Bus.State().Started, bus.ReplyQueue(b.config.Client)) {
			return nil
		}
		if !backoff.Sleep(ctx, 100*time.Millisecond) {
			return &api.Error{
				Code: api.CodeConflict, Message: "no builder that can read a project is connected",
				Remedy: "mesh builder ls shows the builders",
			}
		}
	}
}

func (b *Builds) encodeInspectionJob(ctx context.Context, q inventory.Queryer, id string, task inspection.Task) ([]byte, error) {
	credentials, err := b.awaitStoredCredential(ctx, q, task.Request)
	if err != nil {
		return nil, err
	}
	mesh, err := inventory.Addresses(ctx, q)
	if err != nil {
		return nil, err
	}
	job := inspection.Job{ID: id}
	job.Tasks, err = sealForEachBuilder(ctx, q, pki.BuildAccess, job.Subject(), func(builder string) ([]byte, error) {
		own := task
		own.Servers = gitServerAddresses(task.Repository, mesh.From(builder).Server)
		if sealed, ok := credentials[builder]; ok {
			own.StoredCredential = &sealed
		}
		return json.Marshal(own)
	})
	if err != nil {
		return nil, err
	}
	return json.Marshal(job)
}

// awaitStoredCredential returns the builders' copies of a repository's credential, unless the request has its own.
func (b *Builds) awaitStoredCredential(ctx context.Context, q inventory.Queryer, request inspection.Request) (map[string]schema.Sealed, error) {
	if request.Repository == "" || request.Credential != nil {
		return nil, nil
	}
	for deadline := time.Now().Add(inspectionStartTimeout); ; {
		credentials, ready, err := b.gitCredentialsByBuilder(ctx, q, request.Repository)
		switch {
		case err != nil:
			return nil, err
		case ready:
			return credentials, nil
		case time.Now().After(deadline) || !backoff.Sleep(ctx, 100*time.Millisecond):
			return nil, &api.Error{
				Code: api.CodeConflict, Message: "the catalogue has not yet sealed the credential of " + request.Repository + " to a builder",
				Remedy: "try again; mesh doctor checks the catalogue",
			}
		}
	}
}

// recordInspectionAnswer ignores duplicates, and the answers to other controllers.
func (b *Builds) recordInspectionAnswer(builder string, d bus.Delivery) {
	if pending := b.findInspection(d.CorrelationID); pending != nil {
		select {
		case pending.answer <- builderAnswer{builder, d.Body}:
		default:
		}
	}
}

func (b *Builds) awaitInspection(ctx context.Context, pending *pendingInspection) (api.Inspection, error) {
	select {
	case answer := <-pending.answer:
		b.inspections.Delete(pending.id)
		out, err := pending.openAnswer(answer.body)
		if errors.Is(err, errOtherProtocol) {
			return out, &api.Error{
				Code: api.CodeConflict, Message: describeOutdatedBuilder(answer.builder), Remedy: compose.UpgradeCommands(builderModule, answer.builder),
			}
		}
		if err != nil {
			return out, &api.Error{
				Code: api.CodeConflict, Message: fmt.Sprintf("the builder on %s could not read the project: %v", answer.builder, err),
				Remedy: "mesh builder issue --node " + answer.builder + ", then " + hint.Apply(builderModule),
			}
		}
		return out, nil
	case <-time.After(time.Until(pending.deadline)):
		return api.Inspection{}, &api.Error{Code: api.CodeConflict, Message: "timed out waiting for a builder to read the project", Remedy: "mesh builder ls"}
	case <-time.After(inspectionPoll):
		return api.Inspection{Pending: pending.id}, nil
	case <-ctx.Done():
		return api.Inspection{}, ctx.Err()
	}
}

var errOtherProtocol = errors.New("the builder has another protocol")

func (p *pendingInspection) openAnswer(body []byte) (api.Inspection, error) {
	out := p.source
	var answer inspection.Answer
	if err := json.Unmarshal(body, &answer); err != nil {
		return out, err
	}
	if answer.Protocol != schema.Protocol {
		return out, errOtherProtocol
	}
	if answer.Error != "" {
		return out, errors.New(answer.Error)
	}
	data, err := pki.Open(p.key, answer.Result)
	if err != nil {
		return out, err
	}
	var result inspection.Result
	if json.Unmarshal(data, &result) != nil {
		return out, errors.New("its result is not valid JSON") // the parser's message could quote a secret
	}
	if hasModule := result.Proposal != nil && result.Proposal.Module != nil; !hasModule && result.Refusal == nil && result.Toolchain == nil {
		return out, errors.New("its result has no module")
	}
	out.Proposal, out.Refusal, out.BuildArgs = result.Proposal, result.Refusal, result.BuildArgs
	out.Toolchain = result.Toolchain
	return out, nil
}
