package api

// The API methods, grouped by route.
var (
	// SystemStatus returns the state of the mesh's nodes, modules and builders, and its problems.
	SystemStatus = Call[None, Status]{"system", "status", "mesh:system:read", Query}
	// SystemSelfCheck runs every extension's checks and returns the findings.
	SystemSelfCheck = Call[None, SelfCheck]{"system", "selfCheck", "mesh:system:read", Query}
	// SystemVersion returns the controller's version.
	SystemVersion = Call[None, VersionInfo]{"system", "version", "mesh:system:read", Query}
	// SystemCommands lists the CLI commands that extensions add.
	SystemCommands = Call[None, CLICommands]{"system", "commands", "mesh:system:read", Query}

	// RepositoryAdd adds a Git repository to the catalogue.
	RepositoryAdd = Call[RepositoryAddIn, Repository]{"repositories", "add", "mesh:repositories:add", Mutation}
	// RepositoryList lists the repositories and the state of the catalogue.
	RepositoryList = Call[None, RepositoryListOut]{"repositories", "list", "mesh:repositories:read", Query}
	// RepositoryRemove removes a repository from the catalogue.
	RepositoryRemove = Call[RepositoryRef, None]{"repositories", "remove", "mesh:repositories:remove", Mutation}
	// RepositoryRefresh asks the catalogue to poll a repository now.
	RepositoryRefresh = Call[RepositoryRef, None]{"repositories", "refresh", "mesh:repositories:refresh", Mutation}
	// RepositoryCredential stores the credential for a private repository.
	RepositoryCredential = Call[RepositoryCredentialIn, RepositoryCredentialOut]{"repositories", "credential", "mesh:repositories:credential", Mutation}
	// RepositoryCredentialRemove removes a repository's credential.
	RepositoryCredentialRemove = Call[RepositoryRef, None]{"repositories", "removeCredential", "mesh:repositories:credential", Mutation}
	// RepositoryHook sets up a repository's incoming webhook.
	RepositoryHook = Call[RepositoryHookIn, RepositoryHookOut]{"repositories", "hook", "mesh:repositories:hook", Mutation}
	// RepositoryHookRemove removes a repository's incoming webhook.
	RepositoryHookRemove = Call[RepositoryRef, None]{"repositories", "removeHook", "mesh:repositories:hook", Mutation}
	// RepositoryState selects or deselects the repository whose mesh.json describes the mesh.
	RepositoryState = Call[RepositoryStateIn, None]{"repositories", "state", "mesh:repositories:state", Mutation}
	// RepositorySuspend suspends or resumes a repository.
	RepositorySuspend = Call[RepositorySuspendIn, None]{"repositories", "suspend", "mesh:repositories:suspend", Mutation}

	// BuildSecretSet stores a secret for a repository's builds.
	BuildSecretSet = Call[BuildSecretIn, None]{"repositories", "setSecret", "mesh:repositories:secret", Mutation}
	// BuildSecretRemove removes a build secret.
	BuildSecretRemove = Call[BuildSecretRef, None]{"repositories", "removeSecret", "mesh:repositories:secret", Mutation}
	// BuildSecretList lists a repository's build secrets, without their values.
	BuildSecretList = Call[RepositoryRef, BuildSecretsOut]{"repositories", "secrets", "mesh:repositories:read", Query}

	// ModuleList lists the modules and their state.
	ModuleList = Call[None, ModuleListOut]{"modules", "list", "mesh:modules:read", Query}
	// ModuleBehind lists the modules and nodes that are behind, with the reasons.
	ModuleBehind = Call[None, BehindOut]{"modules", "behind", "mesh:modules:read", Query}
	// ModuleSuspend suspends or resumes a module.
	ModuleSuspend = Call[ModuleSuspendIn, None]{"modules", "suspend", "mesh:modules:suspend", Mutation}
	// ModuleAccept lets a renamed module start without the data of its old name, or a module from another repository
	// inherit the data and secrets of its name.
	ModuleAccept = Call[ModuleAcceptIn, None]{"modules", "accept", "mesh:modules:accept", Mutation}
	// ModuleWhy explains the state of a module, on all of its nodes or on one.
	ModuleWhy = Call[WhyIn, WhyOut]{"modules", "why", "mesh:modules:read", Query}
	// ModuleTrace follows a commit, digest, build, module or node through builds to the nodes.
	ModuleTrace = Call[TraceIn, TraceOut]{"modules", "trace", "mesh:modules:read", Query}
	// ModuleGraph returns the dependency graph of the modules.
	ModuleGraph = Call[GraphIn, GraphOut]{"modules", "graph", "mesh:modules:read", Query}

	// BuildRequest queues builds.
	BuildRequest = Call[BuildRequestIn, BuildRequestOut]{"builds", "request", "mesh:builds:request", Mutation}
	// BuildList lists builds, newest first.
	BuildList = Call[BuildListIn, BuildListOut]{"builds", "list", "mesh:builds:read", Query}
	// BuildShow returns one build and its log.
	BuildShow = Call[BuildShowIn, BuildShowOut]{"builds", "show", "mesh:builds:read", Query}
	// BuildWatch waits for progress of the given builds.
	BuildWatch = Call[BuildWatchIn, BuildWatchOut]{"builds", "watch", "mesh:builds:read", Query}
	// BuildCancel cancels a queued or running build.
	BuildCancel = Call[BuildCancelIn, Build]{"builds", "cancel", "mesh:builds:cancel", Mutation}

	// RegistryPlan starts a retention plan, or returns an existing one. It deletes nothing.
	RegistryPlan = Call[RegistryPlanIn, Retention]{"registries", "plan", "mesh:registries:read", Mutation}
	// RegistryRetain deletes the registry content that a retention plan lists.
	RegistryRetain = Call[RegistryRetainIn, Retention]{"registries", "retain", "mesh:registries:retain", Mutation}

	// NodeAdd registers a node with the given address and public keys.
	NodeAdd = Call[NodeAddIn, Node]{"nodes", "add", "mesh:nodes:add", Mutation}
	// NodeList lists the nodes and their state.
	NodeList = Call[None, NodeListOut]{"nodes", "list", "mesh:nodes:read", Query}
	// NodeShow returns a node with its modules.
	NodeShow = Call[NodeRef, NodeShowOut]{"nodes", "show", "mesh:nodes:read", Query}
	// NodeHistory lists the generations that were pushed to a node.
	NodeHistory = Call[NodeHistoryIn, NodeHistoryOut]{"nodes", "history", "mesh:nodes:read", Query}
	// NodeSuspend suspends or resumes pushes to a node.
	NodeSuspend = Call[NodeSuspendIn, None]{"nodes", "suspend", "mesh:nodes:suspend", Mutation}
	// NodeCordon blocks new assignments to a node. Its modules keep running.
	NodeCordon = Call[NodeCordonIn, None]{"nodes", "cordon", "mesh:nodes:cordon", Mutation}
	// NodeUncordon allows new assignments to a node again.
	NodeUncordon = Call[NodeRef, NodeUncordonOut]{"nodes", "uncordon", "mesh:nodes:cordon", Mutation}
	// NodeDrain cordons a node and moves its modules away.
	NodeDrain = Call[NodeDrainIn, DrainPlan]{"nodes", "drain", "mesh:nodes:cordon", Mutation}
	// NodeForget removes a node from the mesh.
	NodeForget = Call[NodeRef, None]{"nodes", "forget", "mesh:nodes:forget", Mutation}
	// NodeLabel changes a node's labels.
	NodeLabel = Call[NodeLabelIn, Node]{"nodes", "label", "mesh:nodes:label", Mutation}
	// NodeInvite creates a single-use token with which a machine can join.
	NodeInvite = Call[NodeInviteIn, NodeInviteOut]{"nodes", "invite", "mesh:nodes:invite", Mutation}
	// NodeJoin admits a machine. It is authenticated by the join token's nonce.
	NodeJoin = Call[NodeJoinIn, NodeJoinOut]{"nodes", "join", "mesh:nodes:join", Mutation}

	// AssignmentAdd assigns a module to a node, or changes an assignment. It does not push.
	AssignmentAdd = Call[AssignIn, AssignOut]{"assignments", "add", "mesh:assignments:write", Mutation}
	// AssignmentRemove removes a module's assignment to a node. It does not push.
	AssignmentRemove = Call[UnassignIn, UnassignOut]{"assignments", "remove", "mesh:assignments:write", Mutation}
	// AssignmentList lists all assignments.
	AssignmentList = Call[None, AssignmentListOut]{"assignments", "list", "mesh:assignments:read", Query}

	// DeliveryPlan returns what a push would change on each node.
	DeliveryPlan = Call[PlanIn, PlanOut]{"delivery", "plan", "mesh:delivery:read", Query}
	// DeliveryPush sends the reviewed plans to their nodes.
	DeliveryPush = Call[PushIn, PushOut]{"delivery", "push", "mesh:delivery:push", Mutation}
	// DeliveryRollbackPlan returns what rolling a node back to an earlier generation would change.
	DeliveryRollbackPlan = Call[RollbackIn, RollbackPlan]{"delivery", "rollbackPlan", "mesh:delivery:read", Query}
	// DeliveryRollback rolls a node back to an earlier generation.
	DeliveryRollback = Call[RollbackIn, PushOut]{"delivery", "rollback", "mesh:delivery:push", Mutation}
	// DeliveryWatch waits for the nodes' results of a push.
	DeliveryWatch = Call[DeliveryWatchIn, DeliveryWatchOut]{"delivery", "watch", "mesh:delivery:read", Query}

	// SecretGive stores an operator's value for a module's secret on a node.
	SecretGive = Call[SecretGiveIn, None]{"secrets", "give", "mesh:secrets:give", Mutation}
	// SecretRotate replaces a generated secret.
	SecretRotate = Call[SecretRotateIn, SecretRotateOut]{"secrets", "rotate", "mesh:secrets:rotate", Mutation}
	// SecretRemove deletes the values of an own secret that no assigned or deployed version of its module declares.
	SecretRemove = Call[SecretRemoveIn, None]{"secrets", "remove", "mesh:secrets:remove", Mutation}
	// SecretList lists the modules' secrets, without their values.
	SecretList = Call[None, SecretListOut]{"secrets", "list", "mesh:secrets:read", Query}

	// BuilderIssue issues the credentials of a node's builder.
	BuilderIssue = Call[NodeRef, BuilderIssueOut]{"builders", "issue", "mesh:builders:issue", Mutation}
	// BuilderList lists the builders.
	BuilderList = Call[None, BuilderListOut]{"builders", "list", "mesh:builders:read", Query}

	// RegistryIssue issues the credentials of a node's registry.
	RegistryIssue = Call[NodeRef, Registry]{"registries", "issue", "mesh:registries:issue", Mutation}
	// RegistryList lists the mesh's registries.
	RegistryList = Call[None, RegistryListOut]{"registries", "list", "mesh:registries:read", Query}
	// RegistryCopyStart starts to copy the mesh's artifacts to another registry.
	RegistryCopyStart = Call[RegistryCopyIn, Registry]{"registries", "copy", "mesh:registries:copy", Mutation}

	// RegistryLogin stores a login for an external registry.
	RegistryLogin = Call[RegistryLoginIn, RegistryHostRef]{"registries", "login", "mesh:registries:login", Mutation}
	// RegistryLogout removes the login for an external registry.
	RegistryLogout = Call[RegistryHostRef, RegistryHostRef]{"registries", "logout", "mesh:registries:login", Mutation}
	// RegistryMirror sets or removes the mirror of an external registry.
	RegistryMirror = Call[RegistryMirrorIn, RegistryHostRef]{"registries", "mirror", "mesh:registries:mirror", Mutation}
	// RegistryHosts lists the external registries that have a login or a mirror.
	RegistryHosts = Call[None, RegistryHostsOut]{"registries", "hosts", "mesh:registries:read", Query}

	// ImageUpload uploads a chunk of an image that is being imported.
	ImageUpload = Call[ImageChunkIn, ImageChunkOut]{"registries", "upload", "mesh:registries:import", Mutation}
	// ImageMap finishes an import, so that the image's name resolves to the uploaded content.
	ImageMap = Call[ImageMapIn, ImageMapping]{"registries", "map", "mesh:registries:import", Mutation}
	// ImageUnmap removes the name of an imported image.
	ImageUnmap = Call[ImageRef, None]{"registries", "unmap", "mesh:registries:import", Mutation}
	// ImageMappings lists the imported images.
	ImageMappings = Call[None, ImageMappingsOut]{"registries", "mappings", "mesh:registries:read", Query}

	// ResourceLogs asks hosts for a module's logs. Like every host command, it returns at once with one command per
	// node; [CommandWatch] waits for the results.
	ResourceLogs = Call[ResourceLogsIn, CommandsOut]{"resources", "logs", "mesh:resources:logs", Mutation}
	// ResourceRestart asks hosts to restart a module's containers or services.
	ResourceRestart = Call[Target, CommandsOut]{"resources", "restart", "mesh:resources:restart", Mutation}
	// ResourceExec asks a host to run a command in a module's container.
	ResourceExec = Call[ResourceExecIn, CommandsOut]{"resources", "exec", "mesh:resources:exec", Mutation}
	// ResourceRunning lists where a module's resources run.
	ResourceRunning = Call[Target, ResourceRunningOut]{"resources", "running", "mesh:resources:read", Query}
	// CommandWatch waits for the results of host commands.
	CommandWatch = Call[CommandWatchIn, CommandsOut]{"commands", "watch", "mesh:commands:read", Query}
	// CommandCancel cancels host commands.
	CommandCancel = Call[CommandRef, None]{"commands", "cancel", "mesh:commands:cancel", Mutation}
	// NodePrune asks a host to remove unused images and artifacts.
	NodePrune = Call[NodeCommandIn, CommandsOut]{"nodes", "prune", "mesh:nodes:prune", Mutation}
	// NodePruneMany creates a batch that prunes several nodes, which may need approval.
	NodePruneMany = Call[NodePruneManyIn, BatchOut]{"nodes", "pruneMany", "mesh:nodes:prune", Mutation}
	// NodeCollect asks a host for a support bundle.
	NodeCollect = Call[NodeCommandIn, CommandsOut]{"nodes", "collect", "mesh:nodes:collect", Mutation}

	// OperatorList lists the operators and their roles.
	OperatorList = Call[None, OperatorListOut]{"operators", "list", "mesh:iam:read", Query}
	// OperatorAdd creates an operator and returns its token.
	OperatorAdd = Call[OperatorAddIn, OperatorToken]{"operators", "add", "mesh:iam:write", Mutation}
	// OperatorRenew replaces an operator's token, which ends its dashboard sessions.
	OperatorRenew = Call[OperatorTokenIn, OperatorToken]{"operators", "token", "mesh:iam:write", Mutation}
	// OperatorRemove removes an operator and revokes all its access.
	OperatorRemove = Call[OperatorRef, None]{"operators", "remove", "mesh:iam:write", Mutation}
	// OperatorGrant grants a role to an operator. The caller must have every permission of the role.
	OperatorGrant = Call[OperatorGrantIn, None]{"operators", "grant", "mesh:iam:write", Mutation}
	// OperatorRevoke revokes a role from an operator.
	OperatorRevoke = Call[OperatorGrantIn, None]{"operators", "revoke", "mesh:iam:write", Mutation}
	// RoleList lists the roles and all known actions.
	RoleList = Call[None, RoleListOut]{"roles", "list", "mesh:iam:read", Query}
	// RolePut creates or replaces a custom role.
	RolePut = Call[Role, Role]{"roles", "put", "mesh:iam:write", Mutation}
	// RoleRemove removes a custom role that no operator or group has.
	RoleRemove = Call[RoleRef, None]{"roles", "remove", "mesh:iam:write", Mutation}

	// TenantList lists the tenants.
	TenantList = Call[None, TenantListOut]{"tenants", "list", "mesh:tenants:read", Query}
	// TenantSuspend suspends or resumes the roles that are limited to a tenant.
	TenantSuspend = Call[TenantSuspendIn, Tenant]{"tenants", "suspend", "mesh:tenants:write", Mutation}

	// BatchList lists the latest batches of host commands.
	BatchList = Call[None, BatchListOut]{"commandBatches", "list", "mesh:batches:read", Query}
	// BatchApprove approves another operator's batch. The last required approval releases its commands.
	BatchApprove = Call[BatchRef, Batch]{"commandBatches", "approve", "mesh:batches:approve", Mutation}
	// BatchCancel cancels a pending batch and its commands.
	BatchCancel = Call[BatchRef, Batch]{"commandBatches", "cancel", "mesh:batches:approve", Mutation}

	// EventList returns a page of events, and can wait for new ones.
	EventList = Call[EventListIn, EventListOut]{"events", "list", "mesh:events:read", Query}
	// WebhookList lists the outgoing webhooks.
	WebhookList = Call[None, WebhookListOut]{"webhooks", "list", "mesh:events:webhooks", Query}
	// WebhookAdd creates an outgoing webhook and returns its signing secret.
	WebhookAdd = Call[WebhookAddIn, WebhookAddOut]{"webhooks", "add", "mesh:events:webhooks", Mutation}
	// WebhookRemove removes an outgoing webhook.
	WebhookRemove = Call[WebhookRef, None]{"webhooks", "remove", "mesh:events:webhooks", Mutation}
	// WebhookTest sends a test message, and fails unless the receiver accepts it.
	WebhookTest = Call[WebhookRef, WebhookTestOut]{"webhooks", "test", "mesh:events:webhooks", Mutation}
	// WebhookReplay retries a webhook's pending and expired deliveries.
	WebhookReplay = Call[WebhookReplayIn, WebhookReplayOut]{"webhooks", "replay", "mesh:events:webhooks", Mutation}

	// AuditList returns a page of the audit log, newest first.
	AuditList = Call[AuditListIn, AuditListOut]{"audit", "list", "mesh:audit:read", Query}
	// AuditVerify checks the audit log for modified, deleted and inserted records.
	AuditVerify = Call[AuditVerifyIn, AuditVerifyOut]{"audit", "verify", "mesh:audit:read", Query}

	// FleetDrift returns the result of the latest scan for drift.
	FleetDrift = Call[None, FleetDriftOut]{"fleet", "drift", "mesh:nodes:read", Query}

	// NodeUpgrade asks a host to switch to the binary that its package installed.
	NodeUpgrade = Call[NodeCommandIn, CommandsOut]{"nodes", "upgrade", "mesh:nodes:upgrade", Mutation}
	// RolloutStart pushes the reviewed plans in waves.
	RolloutStart = Call[RolloutStartIn, Rollout]{"rollouts", "start", "mesh:rollouts:write", Mutation}
	// RolloutList lists the rollouts.
	RolloutList = Call[None, RolloutListOut]{"rollouts", "list", "mesh:rollouts:read", Query}
	// RolloutResume resumes a paused rollout.
	RolloutResume = Call[RolloutResumeIn, Rollout]{"rollouts", "resume", "mesh:rollouts:write", Mutation}
	// RolloutPause stops a rollout from starting its next wave.
	RolloutPause = Call[RolloutRef, Rollout]{"rollouts", "pause", "mesh:rollouts:write", Mutation}
	// RolloutCancel ends a rollout. Nodes that were pushed to are not rolled back.
	RolloutCancel = Call[RolloutRef, Rollout]{"rollouts", "cancel", "mesh:rollouts:write", Mutation}

	// PlacementPut asks the scheduler to choose nodes for a module's replicas.
	PlacementPut = Call[PlaceIn, PlaceOut]{"placements", "put", "mesh:reservations:write", Mutation}
	// PlacementExplain reports which nodes fit a placement, and why the others do not.
	PlacementExplain = Call[PlaceIn, ExplainOut]{"placements", "explain", "mesh:reservations:read", Query}
	// PlacementRebalance proposes moves of replicas, without applying them.
	PlacementRebalance = Call[CapacityIn, RebalanceOut]{"placements", "rebalance", "mesh:reservations:read", Query}
	// ReservationCreate reserves capacity on nodes.
	ReservationCreate = Call[ReservationIn, Reservation]{"reservations", "create", "mesh:reservations:write", Mutation}
	// ReservationList lists reservations.
	ReservationList = Call[ReservationListIn, ReservationListOut]{"reservations", "list", "mesh:reservations:read", Query}
	// ReservationShow returns one reservation.
	ReservationShow = Call[ReservationRef, Reservation]{"reservations", "show", "mesh:reservations:read", Query}
	// ReservationRelease ends a reservation and frees its capacity.
	ReservationRelease = Call[ReservationRef, Reservation]{"reservations", "release", "mesh:reservations:write", Mutation}
	// PoolList lists the pools of nodes.
	PoolList = Call[None, PoolListOut]{"pools", "list", "mesh:reservations:read", Query}
	// PoolPut creates or replaces a pool.
	PoolPut = Call[Pool, Pool]{"pools", "put", "mesh:pools:write", Mutation}
	// PoolArchive archives a pool.
	PoolArchive = Call[PoolRef, Pool]{"pools", "archive", "mesh:pools:write", Mutation}
	// CapacityShow returns the nodes' capacity and how much of it is reserved.
	CapacityShow = Call[CapacityIn, CapacityOut]{"capacity", "show", "mesh:reservations:read", Query}
	// CapacityUsage returns the capacity that was reserved over a period.
	CapacityUsage = Call[UsageIn, UsageOut]{"capacity", "usage", "mesh:reservations:read", Query}
	// QuotaList lists the tenants' quotas.
	QuotaList = Call[None, QuotaListOut]{"quotas", "list", "mesh:reservations:read", Query}
	// QuotaSet sets a tenant's quota.
	QuotaSet = Call[Quota, Quota]{"quotas", "set", "mesh:quotas:write", Mutation}

	// BackupKey sets the public key to which backups are encrypted.
	BackupKey = Call[RecoveryKeyIn, RecoveryKey]{"backups", "key", "mesh:backups:key", Mutation}
	// BackupShow returns the recovery key and the recorded backups.
	BackupShow = Call[None, Backups]{"backups", "show", "mesh:backups:read", Query}
	// BackupWrite streams an encrypted backup, which includes private keys.
	BackupWrite = Call[None, File]{"backups", "write", "mesh:backups:write", Mutation}
	// BackupWriteImages is like BackupWrite, but adds the images that are deployed, pinned or imported with
	// `mesh registry import`.
	BackupWriteImages = Call[None, File]{"backups", "writeImages", "mesh:backups:write", Mutation}

	// StateExportAll returns the mesh's configuration as a mesh.json.
	StateExportAll = Call[None, StateExportOut]{"state", "exportAll", "mesh:state:read", Query}
	// StateDifferences compares the mesh with the watched mesh.json. It returns only changes, and does not check that they can be applied.
	StateDifferences = Call[None, StateOut]{"state", "differences", "mesh:state:read", Query}
	// StatePlan returns what applying a mesh.json would change.
	StatePlan = Call[StateIn, StateOut]{"state", "plan", "mesh:state:read", Mutation}
	// StateApply applies a mesh.json, if its plan is still the reviewed one.
	StateApply = Call[StateApplyIn, StateOut]{"state", "apply", "mesh:state:apply", Mutation}
)
