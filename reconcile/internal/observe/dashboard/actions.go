package dashboard

import "github.com/mesh-control/mesh/reconcile/api"

// actions lists every change that the dashboard can make.
var actions = []action{
	{newRepositoryPath, calls(api.RepositoryAdd), repositoryLaunchForm, planRepositoryLaunch},
	{newImagePath, calls(api.SnapshotPut), imageLaunchForm, planImageLaunch},
	{newComposePath, calls(api.SnapshotPut), composeLaunchForm, planComposeLaunch},
	{"/modules/{module}/build", calls(api.BuildRequest), nil, planBuild},
	{"/modules/{module}/deploy", calls(api.ReleaseStart), nil, planDeploy},
	{"/modules/{module}/rollback", calls(api.ReleaseStart), nil, planRollback},
	{"/modules/{module}/scale", calls(api.ReleaseStart), scaleForm, planScale},
	{"/modules/{module}/processes", calls(api.ReleaseStart), scaleForm, planScale}, // its address in an earlier release
	{"/modules/{module}/restart", calls(api.ResourceRestart), nil, planRestart},
	{"/approvals/{batch}/approve", calls(api.BatchApprove), nil, planApproval},

	{"/modules/{module}/apply", calls(api.ReleaseStart), nil, planApply},
	{"/modules/{module}/stop", calls(api.ReleaseStart), nil, planStop},
	{"/modules/{module}/start", calls(api.ReleaseStart), nil, planStart},
	{"/modules/{module}/cancel-build", calls(api.BuildCancel), nil, planCancelBuild},
	{"/modules/{module}/cancel-release", calls(api.ReleaseCancel), nil, planCancelRelease},
	{"/modules/{module}/remove", calls(api.ModuleRemove), removeForm, planRemove},
	{"/modules/{module}/cancel-removal", calls(api.ModuleRemove), nil, planCancelRemoval},
	{"/modules/{module}/jobs/run", calls(api.JobStart), nil, planRunJob},
	{"/modules/{module}/runs/{run}/cancel", calls(api.JobCancel), nil, planCancelJob},

	{"/modules/{module}/settings/change", calls(api.PlacementPut), settingsForm, planSettings},
	{"/modules/{module}/auto", calls(api.RepositoryAuto).onWholeMesh(), autoForm, planAuto},
	{"/modules/{module}/config/set", calls(api.ConfigChange), variableForm, planVariable},
	{"/modules/{module}/config/import", calls(api.ConfigChange), envFileForm, planEnvFile},
	{"/modules/{module}/config/unset", calls(api.ConfigChange), nil, planUnsetVariable},
	{"/modules/{module}/config/reveal", calls(api.ConfigGet), nil, planRevealVariable},
	{"/modules/{module}/secrets/set", calls(api.SecretGive).onWholeMesh(), secretForm, planSecret},
	{"/modules/{module}/secrets/rotate", calls(api.SecretRotate).onWholeMesh(), nil, planRotateSecret},

	{"/modules/{module}/domains/add", calls(api.DomainAdd).onWholeMesh(), addDomainForm, planAddDomain},
	{"/modules/{module}/domains/redirect", calls(api.DomainAdd).onWholeMesh(), redirectForm, planRedirect},
	{"/modules/{module}/domains/remove", calls(api.DomainRemove).onWholeMesh(), nil, planRemoveDomain},
	{"/modules/{module}/domains/protect", calls(api.RouteProtect), protectForm, planProtect},
	{"/modules/{module}/domains/unprotect", calls(api.RouteUnprotect), nil, planUnprotect},
	{"/domains/default", calls(api.DomainDefault), defaultDomainForm, planDefaultDomain},
	{"/domains/acme", calls(api.CertificateACME), acmeForm, planACME},

	{"/modules/{module}/backups/start", calls(api.BackupStart), nil, planBackup},
	{"/modules/{module}/backups/scan", calls(api.BackupScan), nil, planScanBackups},
	{"/modules/{module}/backups/restore", calls(api.BackupRestore), nil, planRestore},
	{"/modules/{module}/undo", calls(api.BackupRestore), nil, planUndo},
	{"/modules/{module}/backups/copy", calls(api.BackupRestore), copyDataForm, planCopyData},
	{"/backups/{module}/{backupRun}/cancel", calls(api.BackupCancel).onWholeMesh(), nil, planCancelBackupRun},
	{"/backups/start", calls(api.BackupStart), nil, planBackup},
	{"/backups/key", calls(api.BackupKey), nil, planRecoveryKey},
	{"/backups/target", calls(api.BackupTargetSet), backupTargetForm, planBackupTarget},
	{"/backups/schedule", calls(api.BackupPolicySet), backupScheduleForm, planBackupSchedule},

	{"/invite-node", calls(api.NodeInvite), inviteNodeForm, planInviteNode},
	{"/nodes/{node}/cordon", calls(api.NodeCordon), nil, planCordon},
	{"/nodes/{node}/uncordon", calls(api.NodeUncordon), nil, planUncordon},
	{"/nodes/{node}/drain", calls(api.NodeDrain), nil, planDrain},
	{"/nodes/{node}/push", calls(api.DeliveryPush), nil, planPush},
	{"/push", calls(api.DeliveryPush), nil, planPush},
	{"/pushes/{push}/cancel", calls(api.ReleaseCancel), nil, planCancelPush},
	{"/sandboxes/remove", calls(api.SandboxRemove), nil, planRemoveSandbox},

	{"/alerts/add", calls(api.WebhookAdd), addWebhookForm, planAddWebhook},
	{"/alerts/test", calls(api.WebhookTest), nil, planTestWebhook},
	{"/alerts/retry", calls(api.WebhookReplay), nil, planRetryWebhook},
	{"/alerts/remove", calls(api.WebhookRemove), nil, planRemoveWebhook},

	{"/people/invite", calls(api.OperatorAdd), invitePersonForm, planInvitePerson},
	{"/people/link", calls(api.SignInInvite), nil, planPasswordLink},
	{"/people/grant", calls(api.OperatorGrant), grantForm, planGrant},
	{"/people/revoke", calls(api.OperatorRevoke), nil, planRevoke},
	{"/people/remove", calls(api.OperatorRemove), nil, planRemovePerson},
	{"/people/roles/put", calls(api.RolePut), roleForm, planRole},
	{"/people/roles/remove", calls(api.RoleRemove), nil, planRemoveRole},
}
