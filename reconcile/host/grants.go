package host

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/reconcile/host/internal/runner"
	"github.com/mesh-control/mesh/schema"
)

const (
	receiptPollInterval = 20 * time.Millisecond
	maxReceiptBytes     = 4 << 10
)

var errProviderRefused = errors.New("the provider refused")

// awaitGrants waits until a provider module has created the login of each of its shared grants. Consumers
// on this node start afterwards, and those on other nodes wait for the outcome.
//
// A refused grant fails without a rollback, which would revoke the logins of other consumers.
func (u *moduleUpdate) awaitGrants(ctx context.Context) {
	resources := make([]schema.Resource, len(u.resources))
	for i, w := range u.resources {
		resources[i] = w.Resource
	}
	superseded := schema.SupersededGrants(resources)
	grants := slices.DeleteFunc(slices.Clone(u.resources), func(w DesiredResource) bool {
		id, ok := schema.ParseGrantID(w.ID)
		return !ok || id.Serial == 0 || superseded[w.ID]
	})
	if len(grants) == 0 {
		return
	}
	if len(u.steps) > 0 { // a provider that does not run as root cannot read a new grant yet
		u.logResourceSaveError(u.shareSecretsWithContainers(ctx))
	}
	wait, cancel := context.WithTimeout(u.active, startupWindow(u.resources, u.steps)+u.waits.LoginWindow)
	defer cancel()
	if u.hasOutcome() || u.anyStepFailed() {
		cancel() // check without waiting, so that a broken provider does not delay every turn
	}
	defer u.turn.Note("the module to create its consumers' logins")()
	var waiting sync.WaitGroup
	for _, w := range grants {
		waiting.Go(func() { u.awaitGrant(wait, w, resources) })
	}
	waiting.Wait()
}

func (u *moduleUpdate) awaitGrant(ctx context.Context, w DesiredResource, provider []schema.Resource) {
	err := errors.New("the running version does not accept shared grants; upgrade it with mesh deploy " + u.module)
	if wish := ignoredWish(provider, w.Content); wish != "" {
		err = fmt.Errorf("%w: the running version does not support %q; upgrade it with mesh deploy %s", errProviderRefused, wish, u.module)
	} else if schema.AcceptsSharedGrants(provider, path.Dir(w.Path)) {
		err = awaitReceipt(ctx, u.layout.Path(w.Path), w.Content)
	}
	if u.active.Err() != nil {
		return
	}
	if err != nil {
		u.recordFailure(w.ID, resourceFailure{cause: u.secrets.redactSecrets(w.ID, err.Error()), refused: errors.Is(err, errProviderRefused)})
	}
	u.turn.SetReady(map[string]runner.Readiness{w.ID: u.readinessOf(w.ID)})
}

func isGrant(id string) bool {
	_, ok := schema.ParseGrantID(id)
	return ok
}

// ignoredWish returns a wish in a grant that its provider would ignore, or "". The controller has checked the provider's newest
// build, which may not be deployed yet.
func ignoredWish(provider []schema.Resource, content []byte) string {
	var grant schema.Grant
	_ = json.Unmarshal(content, &grant) // the provider reports an invalid one
	for _, wish := range []string{schema.WishDatabases, schema.WishKeyspaceEvents} {
		if grant.Wishes[wish] != "" && !schema.AcceptsWish(provider, wish) {
			return wish
		}
	}
	return ""
}

// postponeIfLoginFailed leaves a consumer unchanged until its next turn if a provider on this node has not
// created its new login.
func (u *moduleUpdate) postponeIfLoginFailed() {
	at := slices.IndexFunc(u.resources, u.usesNewCredential)
	if at < 0 || u.restoring {
		return
	}
	for _, w := range u.nodeResources {
		grant, ok := schema.ParseGrantID(w.ID)
		if !ok || grant.Consumer != u.module || grant.Node != u.cfg.Node {
			continue
		}
		if failure := u.turn.Readiness(schema.ModuleOf(w.ID), w.ID).Failure; failure != "" {
			u.recordFailure(u.resources[at].ID, resourceFailure{cause: "waits for its login: " + failure, secondary: true})
			u.retry.Store(true)
			u.abort()
		}
	}
}

// startupWindow returns the longest health window that the steps' resources declare. A provider creates no login before it has started.
func startupWindow(resources []DesiredResource, steps []Step) (longest time.Duration) {
	for _, step := range steps {
		if w, _ := findResourceByID(resources, step.ID); w.Health != nil {
			longest = max(longest, seconds(w.Health.Window))
		}
	}
	return longest
}

// extractRefusedGrants removes the refused grants from failures, and returns their causes by consumer.
func extractRefusedGrants(failures map[string]resourceFailure) map[string]string {
	refused := map[string]string{}
	for _, id := range slices.Sorted(maps.Keys(failures)) {
		if grant, _ := schema.ParseGrantID(id); failures[id].refused {
			refused[grant.Consumer] = id + ": " + failures[id].cause
			delete(failures, id)
		}
	}
	return refused
}

func (u *moduleUpdate) shareSecretsWithContainers(ctx context.Context) error {
	if u.engine == nil {
		return nil
	}
	containers, err := u.listContainers(ctx)
	if err != nil {
		return err
	}
	return u.pathWriter.grantContainersSecretAccess(ctx, u.modulePlan, containers)
}

// awaitReceipt waits for the provider's response to a file in its grants directory. It checks at least once.
func awaitReceipt(ctx context.Context, file string, content []byte) error {
	name, digest := path.Join(schema.ReceiptsDirectory(path.Dir(file)), path.Base(file)), schema.Digest(content)
	for {
		switch receipt := readReceipt(name); {
		case receipt.Digest != digest:
		case receipt.Error != "":
			return fmt.Errorf("%w: %s", errProviderRefused, receipt.Error)
		default:
			return nil
		}
		if !backoff.Sleep(ctx, receiptPollInterval) {
			return errors.New("the provider has not responded; see its logs")
		}
	}
}

// readReceipt returns the zero value if the file is missing or incomplete.
func readReceipt(name string) (receipt schema.Receipt) {
	if _, ok := readContainerJSON(name, &receipt); !ok {
		return schema.Receipt{}
	}
	return receipt
}

// readContainerJSON decodes a small file, and returns when it was written. A container writes the file, so it may be a link or a pipe.
func readContainerJSON(name string, into any) (written time.Time, ok bool) {
	return readContainerJSONUpTo(name, maxReceiptBytes, into)
}

func readContainerJSONUpTo(name string, limit int64, into any) (written time.Time, ok bool) {
	file, err := os.OpenFile(name, os.O_RDONLY|syscall.O_NOFOLLOW|syscall.O_NONBLOCK, 0)
	if err != nil {
		return written, false
	}
	defer file.Close()
	info, err := file.Stat()
	if err != nil || !info.Mode().IsRegular() {
		return written, false
	}
	return info.ModTime(), json.NewDecoder(io.LimitReader(file, limit)).Decode(into) == nil
}
