package api

// The API methods, grouped by route.
var (
	SystemStatus    = Call[None, Status]{"system", "status", "mesh:system:read", Query}
	SystemSelfCheck = Call[None, SelfCheck]{"system", "selfCheck", "mesh:system:read", Query}
	SystemVersion   = Call[None, VersionInfo]{"system", "version", "mesh:system:read", Query}
	SystemCommands  = Call[None, CLICommands]{"system", "commands", "mesh:system:read", Query}

	RepositoryAdd              = Call[RepositoryAddIn, Repository]{"repositories", "add", "mesh:repositories:add", Mutation}
	RepositoryList             = Call[None, RepositoryListOut]{"repositories", "list", "mesh:repositories:read", Query}
	RepositoryRemove           = Call[RepositoryRef, None]{"repositories", "remove", "mesh:repositories:remove", Mutation}
	RepositoryRefresh          = Call[RepositoryRef, None]{"repositories", "refresh", "mesh:repositories:refresh", Mutation}
	RepositoryCredential       = Call[RepositoryCredentialIn, RepositoryCredentialOut]{"repositories", "credential", "mesh:repositories:credential", Mutation}
	RepositoryCredentialRemove = Call[RepositoryRef, None]{"repositories", "removeCredential", "mesh:repositories:credential", Mutation}
	RepositoryHook             = Call[RepositoryHookIn, RepositoryHookOut]{"repositories", "hook", "mesh:repositories:hook", Mutation}
	RepositoryHookRemove       = Call[RepositoryRef, None]{"repositories", "removeHook", "mesh:repositories:hook", Mutation}
	RepositoryState            = Call[RepositoryStateIn, None]{"repositories", "state", "mesh:repositories:state", Mutation}
	RepositorySuspend          = Call[RepositorySuspendIn, None]{"repositories", "suspend", "mesh:repositories:suspend", Mutation}

	BuildSecretSet    = Call[BuildSecretIn, None]{"repositories", "setSecret", "mesh:repositories:secret", Mutation}
	BuildSecretRemove = Call[BuildSecretRef, None]{"repositories", "removeSecret", "mesh:repositories:secret", Mutation}
	BuildSecretList   = Call[RepositoryRef, BuildSecretsOut]{"repositories", "secrets", "mesh:repositories:read", Query}

	ModuleList    = Call[None, ModuleListOut]{"modules", "list", "mesh:modules:read", Query}
	ModuleBehind  = Call[None, BehindOut]{"modules", "behind", "mesh:modules:read", Query}
	ModuleSuspend = Call[ModuleSuspendIn, None]{"modules", "suspend", "mesh:modules:suspend", Mutation}
	ModuleWhy     = Call[WhyIn, WhyOut]{"modules", "why", "mesh:modules:read", Query}
	ModuleTrace   = Call[TraceIn, TraceOut]{"modules", "trace", "mesh:modules:read", Query}
	ModuleGraph   = Call[GraphIn, GraphOut]{"modules", "graph", "mesh:modules:read", Query}

	BuildRequest = Call[BuildRequestIn, BuildRequestOut]{"builds", "request", "mesh:builds:request", Mutation}
	BuildList    = Call[BuildListIn, BuildListOut]{"builds", "list", "mesh:builds:read", Query}
	BuildShow    = Call[BuildShowIn, BuildShowOut]{"builds", "show", "mesh:builds:read", Query}
	BuildWatch   = Call[BuildWatchIn, BuildWatchOut]{"builds", "watch", "mesh:builds:read", Query}
	BuildCancel  = Call[BuildCancelIn, Build]{"builds", "cancel", "mesh:builds:cancel", Mutation}

	RegistryPlan   = Call[RegistryPlanIn, Retention]{"registries", "plan", "mesh:registries:read", Mutation}
	RegistryRetain = Call[RegistryRetainIn, Retention]{"registries", "retain", "mesh:registries:retain", Mutation}

	NodeAdd       = Call[NodeAddIn, Node]{"nodes", "add", "mesh:nodes:add", Mutation}
	NodeList      = Call[None, NodeListOut]{"nodes", "list", "mesh:nodes:read", Query}
	NodeShow      = Call[NodeRef, NodeShowOut]{"nodes", "show", "mesh:nodes:read", Query}
	NodeHistory   = Call[NodeHistoryIn, NodeHistoryOut]{"nodes", "history", "mesh:nodes:read", Query}
	NodeSuspend   = Call[NodeSuspendIn, None]{"nodes", "suspend", "mesh:nodes:suspend", Mutation}
	NodeCordon    = Call[NodeCordonIn, None]{"nodes", "cordon", "mesh:nodes:cordon", Mutation}
	NodeUncordon  = Call[NodeRef, NodeUncordonOut]{"nodes", "uncordon", "mesh:nodes:cordon", Mutation}
	NodeDrainPlan = Call[NodeRef, DrainPlan]{"nodes", "drainPlan", "mesh:nodes:read", Query}
	NodeDrain     = Call[NodeDrainIn, DrainPlan]{"nodes", "drain", "mesh:nodes:cordon", Mutation}
	NodeForget    = Call[NodeRef, None]{"nodes", "forget", "mesh:nodes:forget", Mutation}
	NodeLabel     = Call[NodeLabelIn, Node]{"nodes", "label", "mesh:nodes:label", Mutation}
	NodeInvite    = Call[NodeInviteIn, NodeInviteOut]{"nodes", "invite", "mesh:nodes:invite", Mutation}
	NodeJoin      = Call[NodeJoinIn, NodeJoinOut]{"nodes", "join", "mesh:nodes:join", Mutation} // authenticated by the join token's nonce

	AssignmentAdd    = Call[AssignIn, AssignOut]{"assignments", "add", "mesh:assignments:write", Mutation}
	AssignmentRemove = Call[UnassignIn, UnassignOut]{"assignments", "remove", "mesh:assignments:write", Mutation}
	AssignmentList   = Call[None, AssignmentListOut]{"assignments", "list", "mesh:assignments:read", Query}

	DeliveryPlan         = Call[PlanIn, PlanOut]{"delivery", "plan", "mesh:delivery:read", Query}
	DeliveryPush         = Call[PushIn, PushOut]{"delivery", "push", "mesh:delivery:push", Mutation}
	DeliveryRollbackPlan = Call[RollbackIn, RollbackPlan]{"delivery", "rollbackPlan", "mesh:delivery:read", Query}
	DeliveryRollback     = Call[RollbackIn, PushOut]{"delivery", "rollback", "mesh:delivery:push", Mutation}
	DeliveryWatch        = Call[DeliveryWatchIn, DeliveryWatchOut]{"delivery", "watch", "mesh:delivery:read", Query}

	SecretGive   = Call[SecretGiveIn, None]{"secrets", "give", "mesh:secrets:give", Mutation}
	SecretRotate = Call[SecretRotateIn, SecretRotateOut]{"secrets", "rotate", "mesh:secrets:rotate", Mutation}
	SecretList   = Call[None, SecretListOut]{"secrets", "list", "mesh:secrets:read", Query}

	BuilderIssue = Call[NodeRef, BuilderIssueOut]{"builders", "issue", "mesh:builders:issue", Mutation}
	BuilderList  = Call[None, BuilderListOut]{"builders", "list", "mesh:builders:read", Query}

	RegistryIssue     = Call[NodeRef, Registry]{"registries", "issue", "mesh:registries:issue", Mutation}
	RegistryList      = Call[None, RegistryListOut]{"registries", "list", "mesh:registries:read", Query}
	RegistryCopyStart = Call[RegistryCopyIn, Registry]{"registries", "copy", "mesh:registries:copy", Mutation}

	RegistryLogin  = Call[RegistryLoginIn, RegistryHostRef]{"registries", "login", "mesh:registries:login", Mutation}
	RegistryLogout = Call[RegistryHostRef, RegistryHostRef]{"registries", "logout", "mesh:registries:login", Mutation}
	RegistryMirror = Call[RegistryMirrorIn, RegistryHostRef]{"registries", "mirror", "mesh:registries:mirror", Mutation}
	RegistryHosts  = Call[None, RegistryHostsOut]{"registries", "hosts", "mesh:registries:read", Query}

	ImageUpload   = Call[ImageChunkIn, ImageChunkOut]{"registries", "upload", "mesh:registries:import", Mutation}
	ImageMap      = Call[ImageMapIn, ImageMapping]{"registries", "map", "mesh:registries:import", Mutation}
	ImageUnmap    = Call[ImageRef, None]{"registries", "unmap", "mesh:registries:import", Mutation}
	ImageMappings = Call[None, ImageMappingsOut]{"registries", "mappings", "mesh:registries:read", Query}

	// Host commands. Each method returns immediately with one command per node. Use CommandWatch to wait for
	// the results.
	ResourceLogs    = Call[ResourceLogsIn, CommandsOut]{"resources", "logs", "mesh:resources:logs", Mutation}
	ResourceRestart = Call[Target, CommandsOut]{"resources", "restart", "mesh:resources:restart", Mutation}
	ResourceExec    = Call[ResourceExecIn, CommandsOut]{"resources", "exec", "mesh:resources:exec", Mutation}
	ResourceRunning = Call[Target, ResourceRunningOut]{"resources", "running", "mesh:resources:read", Query}
	CommandWatch    = Call[CommandWatchIn, CommandsOut]{"commands", "watch", "mesh:commands:read", Query}
	CommandCancel   = Call[CommandRef, None]{"commands", "cancel", "mesh:commands:cancel", Mutation}
	NodePrune       = Call[NodeCommandIn, CommandsOut]{"nodes", "prune", "mesh:nodes:prune", Mutation}
	NodePruneMany   = Call[NodePruneManyIn, BatchOut]{"nodes", "pruneMany", "mesh:nodes:prune", Mutation}
	NodeCollect     = Call[NodeCommandIn, CommandsOut]{"nodes", "collect", "mesh:nodes:collect", Mutation}

	OperatorList   = Call[None, OperatorListOut]{"operators", "list", "mesh:iam:read", Query}
	OperatorAdd    = Call[OperatorAddIn, OperatorToken]{"operators", "add", "mesh:iam:write", Mutation}
	OperatorRenew  = Call[OperatorTokenIn, OperatorToken]{"operators", "token", "mesh:iam:write", Mutation}
	OperatorRemove = Call[OperatorRef, None]{"operators", "remove", "mesh:iam:write", Mutation}
	OperatorGrant  = Call[OperatorGrantIn, None]{"operators", "grant", "mesh:iam:write", Mutation}
	OperatorRevoke = Call[OperatorGrantIn, None]{"operators", "revoke", "mesh:iam:write", Mutation}
	RoleList       = Call[None, RoleListOut]{"roles", "list", "mesh:iam:read", Query}
	RolePut        = Call[Role, Role]{"roles", "put", "mesh:iam:write", Mutation}
	RoleRemove     = Call[RoleRef, None]{"roles", "remove", "mesh:iam:write", Mutation}

	TenantList    = Call[None, TenantListOut]{"tenants", "list", "mesh:tenants:read", Query}
	TenantSuspend = Call[TenantSuspendIn, Tenant]{"tenants", "suspend", "mesh:tenants:write", Mutation}
	TenantDelete  = Call[TenantRef, Tenant]{"tenants", "delete", "mesh:tenants:write", Mutation}

	BatchList    = Call[None, BatchListOut]{"commandBatches", "list", "mesh:batches:read", Query}
	BatchApprove = Call[BatchRef, Batch]{"commandBatches", "approve", "mesh:batches:approve", Mutation}
	BatchCancel  = Call[BatchRef, Batch]{"commandBatches", "cancel", "mesh:batches:approve", Mutation}

	EventList     = Call[EventListIn, EventListOut]{"events", "list", "mesh:events:read", Query}
	WebhookList   = Call[None, WebhookListOut]{"webhooks", "list", "mesh:events:webhooks", Query}
	WebhookAdd    = Call[WebhookAddIn, WebhookAddOut]{"webhooks", "add", "mesh:events:webhooks", Mutation}
	WebhookRemove = Call[WebhookRef, None]{"webhooks", "remove", "mesh:events:webhooks", Mutation}
	WebhookReplay = Call[WebhookReplayIn, WebhookReplayOut]{"webhooks", "replay", "mesh:events:webhooks", Mutation}

	AuditList   = Call[AuditListIn, AuditListOut]{"audit", "list", "mesh:audit:read", Query}
	AuditVerify = Call[AuditVerifyIn, AuditVerifyOut]{"audit", "verify", "mesh:audit:read", Query}

	FleetDrift = Call[None, FleetDriftOut]{"fleet", "drift", "mesh:nodes:read", Query}

	NodeUpgrade   = Call[NodeCommandIn, CommandsOut]{"nodes", "upgrade", "mesh:nodes:upgrade", Mutation}
	RolloutStart  = Call[RolloutStartIn, Rollout]{"rollouts", "start", "mesh:rollouts:write", Mutation}
	RolloutList   = Call[None, RolloutListOut]{"rollouts", "list", "mesh:rollouts:read", Query}
	RolloutResume = Call[RolloutResumeIn, Rollout]{"rollouts", "resume", "mesh:rollouts:write", Mutation}
	RolloutPause  = Call[RolloutRef, Rollout]{"rollouts", "pause", "mesh:rollouts:write", Mutation}
	RolloutCancel = Call[RolloutRef, Rollout]{"rollouts", "cancel", "mesh:rollouts:write", Mutation}

	PlacementPut       = Call[PlaceIn, PlaceOut]{"placements", "put", "mesh:reservations:write", Mutation}
	PlacementExplain   = Call[PlaceIn, ExplainOut]{"placements", "explain", "mesh:reservations:read", Query}
	PlacementRebalance = Call[CapacityIn, RebalanceOut]{"placements", "rebalance", "mesh:reservations:read", Query}
	ReservationCreate  = Call[ReservationIn, Reservation]{"reservations", "create", "mesh:reservations:write", Mutation}
	ReservationList    = Call[ReservationListIn, ReservationListOut]{"reservations", "list", "mesh:reservations:read", Query}
	ReservationShow    = Call[ReservationRef, Reservation]{"reservations", "show", "mesh:reservations:read", Query}
	ReservationRelease = Call[ReservationRef, Reservation]{"reservations", "release", "mesh:reservations:write", Mutation}
	PoolList           = Call[None, PoolListOut]{"pools", "list", "mesh:reservations:read", Query}
	PoolPut            = Call[Pool, Pool]{"pools", "put", "mesh:pools:write", Mutation}
	PoolArchive        = Call[PoolRef, Pool]{"pools", "archive", "mesh:pools:write", Mutation}
	CapacityShow       = Call[CapacityIn, CapacityOut]{"capacity", "show", "mesh:reservations:read", Query}
	CapacityUsage      = Call[UsageIn, UsageOut]{"capacity", "usage", "mesh:reservations:read", Query}
	QuotaList          = Call[None, QuotaListOut]{"quotas", "list", "mesh:reservations:read", Query}
	QuotaSet           = Call[Quota, Quota]{"quotas", "set", "mesh:quotas:write", Mutation}

	BackupKey   = Call[RecoveryKeyIn, RecoveryKey]{"backups", "key", "mesh:backups:key", Mutation}
	BackupShow  = Call[None, Backups]{"backups", "show", "mesh:backups:read", Query}
	BackupWrite = Call[None, File]{"backups", "write", "mesh:backups:write", Mutation} // the backup includes private keys
	// BackupWriteImages is like BackupWrite, but adds the images that are deployed, pinned or imported with
	// `mesh registry import`.
	BackupWriteImages = Call[None, File]{"backups", "writeImages", "mesh:backups:write", Mutation}

	StateExport = Call[None, StateExportOut]{"state", "export", "mesh:state:read", Query}
	StatePlan   = Call[StateIn, StateOut]{"state", "plan", "mesh:state:read", Mutation}
	StateApply  = Call[StateApplyIn, StateOut]{"state", "apply", "mesh:state:apply", Mutation}
)
