package builds

import (
	"context"
	"embed"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/mesh-control/mesh/internal/bus"
	"github.com/mesh-control/mesh/internal/hint"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/store"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/extension"
	"github.com/mesh-control/mesh/reconcile/internal/model/inventory"
	"github.com/mesh-control/mesh/reconcile/internal/model/secrets"
	"github.com/mesh-control/mesh/schema"
)

//go:embed migrations/*.sql
var migrationFiles embed.FS

// Config configures the builds extension.
type Config struct {
	Bus     *bus.Conn
	Admin   bus.Admin
	Secrets *secrets.Secrets
	// Client identifies this controller process in the name of its broker reply queue. It must be unique
	// among running controllers.
	Client string
	// Toolchains are the versions builders are expected to compile with, by language.
	Toolchains map[string]string
	// BrokerAddress, Fingerprint and BrokerCA describe the broker as nodes reach it; see [schema.Broker].
	BrokerAddress string
	Fingerprint   string
	BrokerCA      string
	// Upstreams returns a client that resolves the tags of external images to digests. The tags are checked
	// for changes every UpstreamInterval. A nil function disables the checks, and a zero interval the periodic ones.
	Upstreams        func(context.Context, inventory.Queryer) (Upstreams, error)
	UpstreamInterval time.Duration
	// Deployed returns the digest of the manifest that a module runs, whose images a build keeps. If it is nil, the last build's are kept.
	Deployed func(ctx context.Context, q inventory.Queryer, module string) (string, error)
	// VerifyProvenance returns the reason why a signed result cannot be trusted, or "". If it is nil, results are not verified.
	VerifyProvenance func(ctx context.Context, q inventory.Queryer, builder string, result schema.Result) (string, error)
	// RestoreNewest keeps other builds from using a module's build that is not current. VerifyProvenance requires it.
	RestoreNewest func(ctx context.Context, q inventory.Queryer, module string) error
	// WebhookURL returns the URL at which the ingress accepts incoming webhooks, or "". It may be nil.
	WebhookURL func(context.Context, extension.Queryer) (string, error)
	Log        *slog.Logger
}

// Builds queues builds and records their results.
type Builds struct {
	config   Config
	progress *progressFeed
	host     *extension.Context
	running  sync.WaitGroup
	stop     context.CancelFunc
	unlisted unlistedConsumers
	order    baseOrder

	startedAt time.Time

	inspections sync.Map // *pendingInspection by job ID

	mu      sync.Mutex
	started map[string]bool // IDs of the builds that this process has marked as started
}

// New creates the extension. It does no I/O until it is started.
func New(config Config) *Builds {
	if config.Log == nil {
		config.Log = slog.New(slog.DiscardHandler)
	}
	b := &Builds{config: config, progress: newProgressFeed(), started: map[string]bool{}}
	b.order = baseOrder{loadModules: b.loadModules}
	return b
}

// Migrations returns the extension's migrations. The installer applies them before the first controller
// starts.
func Migrations() []store.Migration { return store.Embedded(migrationFiles, "builds") }

// Extension returns the extension for the controller to register.
func (b *Builds) Extension() extension.Extension {
	e := extension.Extension{
		Name:       "builds",
		Requires:   []string{"inventory", "secrets"},
		Migrations: Migrations(),
		Gives:      extension.Ports{Builds: b},
		References: listRegistryReferences,
		Prune:      pruneLogs,
		API: func(*extension.Context) []extension.Method {
			return slices.Concat(b.apiMethods(), b.registryLoginAPIMethods(), trustAPIMethods(), b.apiMethodsForBuildSecrets(), snapshotMethods(),
				generatedFileMethods(), b.launchPlanMethods())
		},
		Reconcilers: []extension.Reconciler{
			{Name: workPublish, ShardBy: extension.ShardNone, Run: b.publishJob},
			{Name: workRepairTag, ShardBy: extension.ShardNone, Run: tagRepairer{b.config.RestoreNewest}.repair},
			{Name: workCancel, ShardBy: extension.ShardNone, Run: b.syncCancellationSignal},
			{Name: workRecipients, ShardBy: extension.ShardNone, Run: b.syncBuilderKeysToCatalogue, Periodic: []extension.Periodic{{Key: "all", Every: time.Minute}}},
			{Name: workSourceEvents, ShardBy: extension.ShardNone, Run: b.announceSourceChanges, Periodic: []extension.Periodic{{Key: "all", Every: 15 * time.Second}}},
			{Name: workSweep, ShardBy: extension.ShardNone, Run: b.republishLostJobs, Periodic: []extension.Periodic{{Key: "sweep", Every: 15 * time.Second}}},
		},
		Catalog:   extension.Catalog{Actions: actions, ResourceTypes: []string{"build", "module", "repository"}},
		SelfCheck: b.selfCheck,
		Start:     b.startBuildQueueConsumers,
		Stop:      b.stopBuildQueueConsumers,
	}
	if b.config.Upstreams != nil {
		poller := extension.Reconciler{Name: extension.UpstreamsKind, ShardBy: extension.ShardNone, Run: b.pollUpstreams}
		if every := b.config.UpstreamInterval; every > 0 {
			poller.Periodic = []extension.Periodic{{Key: "all", Every: every}}
			if every > localTagInterval {
				poller.Periodic = append(poller.Periodic, extension.Periodic{Key: extension.LocalTagsKey, Every: localTagInterval})
			}
		}
		e.Reconcilers = append(e.Reconcilers, poller)
	}
	return e
}

var actions = []string{
	api.BuildRequest.Action, api.BuildList.Action, api.BuildCancel.Action, api.ModuleList.Action,
	api.RepositoryAdd.Action, api.RepositoryList.Action, api.RepositoryRemove.Action, api.RepositoryRefresh.Action,
	api.RepositorySuspend.Action, api.RepositoryState.Action, api.ModuleSuspend.Action, api.RepositoryCredential.Action, api.RepositoryHook.Action,
	api.BuilderIssue.Action, api.BuilderList.Action, api.RegistryLogin.Action, api.RegistryMirror.Action, api.BuildSecretSet.Action,
	api.ModuleAccept.Action, api.SnapshotPut.Action, api.RegistryTrust.Action,
}

func (b *Builds) apiMethods() []extension.Method {
	type mc = extension.MethodContext
	plain := extension.Options{}
	filtered := extension.Options{Filtered: true}
	longPoll := extension.Options{LongPoll: true}
	repository := extension.Options{Resources: extension.On("repository", func(in api.RepositoryRef) string { return in.URL })}
	return []extension.Method{
		extension.Handle(api.BuildRequest, extension.Options{Resources: extension.OnEach("module", requestedModules)},
			func(ctx context.Context, c *mc, in api.BuildRequestIn) (api.BuildRequestOut, error) {
				return b.requestBuilds(ctx, c.Context, c.Tx, c.Caller.Name, in)
			}),
		extension.Handle(api.BuildList, extension.Options{
			Filtered: true, Resources: extension.On("module", func(in api.BuildListIn) string { return in.Module }),
		}, listBuilds),
		extension.Handle(api.BuildShow, filtered, showBuild),
		extension.Handle(api.BuildCancel, filtered, b.cancelBuild),
		extension.Handle(api.BuildWatch, extension.Options{LongPoll: true, Own: true}, b.watchBuilds),
		extension.Handle(api.ModuleList, filtered, func(ctx context.Context, c *mc, _ api.None) (api.ModuleListOut, error) {
			modules, err := b.StatusesOf(ctx, c.Tx, c.Scope.IDs("module"))
			return api.ModuleListOut{Modules: modules}, err
		}),
		extension.Handle(api.RepositoryAdd, plain, func(ctx context.Context, c *mc, in api.RepositoryAddIn) (api.Repository, error) {
			return AddRepository(ctx, c.Tx, in)
		}),
		extension.Handle(api.RepositoryList, filtered, func(ctx context.Context, c *mc, _ api.None) (api.RepositoryListOut, error) {
			return b.ListRepositories(ctx, c.Tx, c.Scope)
		}),
		extension.Handle(api.RepositoryRemove, repository, func(ctx context.Context, c *mc, in api.RepositoryRef) (api.None, error) {
			return api.None{}, RequestRepository(ctx, c.Tx, "request_remove_repository", in.URL)
		}),
		extension.Handle(api.RepositoryRefresh, repositoryOrSnapshot, func(ctx context.Context, c *mc, in api.RepositoryRef) (api.None, error) {
			return api.None{}, RequestRepository(ctx, c.Tx, "request_refresh_repository", in.URL)
		}),
		extension.Handle(api.RepositoryState, plain, func(ctx context.Context, c *mc, in api.RepositoryStateIn) (api.None, error) {
			return api.None{}, setStateRepository(ctx, c.Tx, in)
		}),
		extension.Handle(api.RepositorySuspend, plain, func(ctx context.Context, c *mc, in api.RepositorySuspendIn) (api.None, error) {
			return api.None{}, RequestRepository(ctx, c.Tx, "request_suspend_repository", in.URL, in.Suspended)
		}),
		extension.Handle(api.RepositoryCredential, plain, func(ctx context.Context, c *mc, in api.RepositoryCredentialIn) (api.RepositoryCredentialOut, error) {
			return setRepositoryCredential(ctx, c.Tx, in)
		}),
		extension.Handle(api.RepositoryCredentialRemove, repository, func(ctx context.Context, c *mc, in api.RepositoryRef) (api.None, error) {
			return api.None{}, removeRepositorySecret(ctx, c.Tx, in.URL, pki.RepositoryCredential)
		}),
		extension.Handle(api.RepositoryGitAccess, extension.Options{Secret: true}, b.issueGitAccess),
		extension.Handle(api.RepositoryHook, plain, func(ctx context.Context, c *mc, in api.RepositoryHookIn) (api.RepositoryHookOut, error) {
			return b.setWebhookSecret(ctx, c.Tx, in)
		}),
		extension.Handle(api.RepositoryHookRemove, repository, func(ctx context.Context, c *mc, in api.RepositoryRef) (api.None, error) {
			return api.None{}, removeRepositorySecret(ctx, c.Tx, in.URL, pki.RepositoryHook)
		}),
		extension.Handle(api.ModuleSuspend, extension.Options{
			Resources: extension.On("module", func(in api.ModuleSuspendIn) string { return in.Module }),
		}, func(ctx context.Context, c *mc, in api.ModuleSuspendIn) (api.None, error) {
			return api.None{}, b.suspendOrResumeModule(ctx, c.Tx, c.Caller.Name, in)
		}),
		extension.Handle(api.ModuleAccept, extension.Options{
			Resources: extension.OnAll(func(in api.ModuleAcceptIn) []extension.Resource {
				return append([]extension.Resource{{Type: "module", ID: in.Module}}, inventory.ShareResources(in.Shares)...)
			}, "module"),
		}, acceptModule),
		extension.Handle(api.BuilderIssue, extension.Options{Resources: extension.On("node", func(in api.NodeRef) string { return in.Node })},
			func(ctx context.Context, c *mc, in api.NodeRef) (api.BuilderIssueOut, error) {
				return b.issueBuilderCredentials(ctx, c.Context, c.Tx, in.Node)
			}),
		extension.Handle(api.ImageInspect, longPoll, b.inspectImage),
		extension.Handle(api.BuilderList, longPoll, func(ctx context.Context, c *mc, _ api.None) (api.BuilderListOut, error) {
			builders, err := b.Builders(ctx, c.Store)
			return api.BuilderListOut{Builders: builders}, err
		}),
	}
}

// requestedModules returns the modules that a build request names, for the permission check. It returns nil
// for requests that name no modules, which need permission on the whole mesh.
func requestedModules(in api.BuildRequestIn) []string {
	if in.Behind || in.Repository != "" || in.Commit != "" {
		return nil
	}
	return in.Modules
}

// startBuildQueueConsumers consumes the build queues in the background. It does not wait for the broker,
// so builds can still be read from the database during a broker outage.
func (b *Builds) startBuildQueueConsumers(_ context.Context, c *extension.Context) error {
	b.host = c
	b.startedAt = c.Clock.Now()
	ctx, cancel := context.WithCancel(context.Background())
	b.stop = cancel
	reply := bus.ReplyTopology(b.config.Client)
	reply.Queues[0].Bindings = append(reply.Queues[0].Bindings, bus.Binding{Exchange: bus.Answers, Key: bus.KeyBuildProgress("*")})
	b.running.Go(func() {
		if !bus.DeclareShared(ctx, b.config.Bus) || !bus.DeclareWithRetry(ctx, b.config.Bus, reply) {
			return
		}
		for queue, handle := range map[string]func(context.Context, bus.Delivery) error{
			bus.BuildResults:                b.handleBuildResultMessage,
			bus.BuildsDead:                  b.failDeadLetteredBuild,
			bus.ReplyQueue(b.config.Client): b.handleBuilderReply,
		} {
			b.running.Go(func() {
				if err := b.config.Bus.Consume(ctx, queue, 16, handle); err != nil && ctx.Err() == nil {
					b.config.Log.Error("failed to consume queue", "queue", queue, "error", err)
				}
			})
		}
	})
	return nil
}

func (b *Builds) stopBuildQueueConsumers(context.Context) error {
	if b.stop != nil {
		b.stop()
		b.running.Wait()
	}
	return nil
}

// Consumers returns the number of builders consuming the build queue, or 0 if the broker is unreachable.
func (b *Builds) Consumers(ctx context.Context) int {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	state, err := b.config.Bus.Inspect(ctx, bus.Builds)
	if err != nil {
		return 0
	}
	return state.Consumers
}

// Queue returns the number of builds that have no result yet.
func (b *Builds) Queue(ctx context.Context, pool *store.Pool) (int, error) {
	var open int
	err := pool.QueryRow(ctx, `SELECT count(*) FROM mesh.builds WHERE outcome = ''`).Scan(&open)
	return open, err
}

func (b *Builds) selfCheck(ctx context.Context, c *extension.Context) ([]api.Finding, error) {
	var findings []api.Finding
	if state := b.config.Bus.State(); !state.Publishing || !state.Consuming || state.Blocked != "" {
		findings = append(findings, api.Finding{
			Check: "broker.connection", Severity: extension.SeverityError,
			Message: strings.TrimSpace("the broker is not usable " + state.Blocked + " " + state.LastError), Fix: "check the broker's log",
		})
	}
	open, err := b.Queue(ctx, c.Store)
	if err != nil {
		return findings, err
	}
	if open > 0 && b.Consumers(ctx) == 0 {
		findings = append(findings, api.Finding{
			Check: "builds.no-builder", Severity: extension.SeverityWarning, Count: open,
			Message: "builds are queued but no builder is connected",
			Fix:     "assign the builder module to a node, then run mesh builder issue --node NODE and " + hint.Apply(builderModule),
		})
	}
	var refused int
	if err := c.Store.QueryRow(ctx, `SELECT count(*) FROM mesh.refused_messages`).Scan(&refused); err != nil {
		return findings, err
	}
	if refused > 0 {
		findings = append(findings, api.Finding{
			Check: "broker.refused-messages", Severity: extension.SeverityWarning, Count: refused,
			Message: "broker messages were rejected as invalid or sent from the wrong account",
			Fix:     "inspect the mesh.refused_messages table, and revoke any account in it that you do not recognise",
		})
	}
	for _, check := range []func(context.Context, inventory.Queryer) ([]api.Finding, error){
		checkCatalogue, b.checkModules, b.checkBuilders, findUnresolvableUpstreamTags, checkReleaseAge,
	} {
		found, err := check(ctx, c.Store)
		if err != nil {
			return findings, err
		}
		findings = append(findings, found...)
	}
	return findings, nil
}
