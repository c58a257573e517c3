package mutants

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/golden"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

const (
	checkout  = "../../.."
	appbackup = "reconcile/internal/data/appbackup/"
	appdata   = "reconcile/host/internal/appdata/"
	mirror    = "reconcile/host/internal/mirror/"
)

// mutant is a safety check, the text that removes it, and the test that must then fail.
type mutant struct {
	name                 string
	file, check, without string
	pkg, test            string
}

var mutants = []mutant{
	{
		name: "an image passes with another image's signature",
		file: "internal/build/cosign/cosign.go", check: "!slices.Contains(subjects, digest)", without: `slices.Contains(subjects, "")`,
		pkg: "internal/build/cosign/", test: "TestVerifyRecordedSignatures",
	},
	{
		name: "an unchanged module escapes a new trust rule",
		file: "builder/run.go", check: "!r.usesTrustedImages(ctx, &manifest)", without: "false",
		pkg: "builder/", test: "TestTrustRuleAppliesToCopies",
	},
	{
		name: "a VM's deploy ignores a failure of cloud-init",
		file: "reconcile/host/cloud_init.go", check: "return errCloudInitFailed", without: "return check()",
		pkg: "reconcile/host/", test: "TestVMIsHealthyOnlyAfterCloudInit",
	},
	{
		name: "a guest's endless report fills its supervisor's memory",
		file: "cmd/mesh-vm/internal/vm/agent/cloudinit.go", check: "io.LimitReader(output, MaxReport)", without: "output",
		pkg: "cmd/mesh-vm/internal/vm/agent/", test: "TestCloudInitReportIsLimited",
	},
	{
		name: "a tenant's deletion removes a module that another tenant runs",
		file: "reconcile/internal/release/removal/tenant.go", check: `"another tenant has deployed it too"`, without: `""`,
		pkg: appbackup, test: "TestTenantDeletionKeepsAnotherTenantsReplicaAndDatabase",
	},
	{
		name: "an application's Xid withdraws a card",
		file: "internal/protocol/gpufault/gpufault.go", check: "slices.Contains(fatalXids, xid)", without: "!slices.Contains(fatalXids, 0)",
		pkg: "internal/protocol/gpufault/", test: "TestParseFindsOnlyFatalErrors",
	},
	{
		name: "a disk is erased before a plugin's step has finished",
		file: "reconcile/internal/machines/baremetal/plugin_steps.go", check: `case s.op.pendingPluginStep() != "":`, without: "case false:",
		pkg: "reconcile/internal/machines/baremetal/", test: "TestFailedPluginStepStopsTheInstallation",
	},
	{
		name: "a pool unassigns an operator's module",
		file: "reconcile/internal/model/inventory/assign.go", check: `assignment.Pool = ""`, without: "",
		pkg: "reconcile/internal/model/capacity/", test: "TestPoolModulesFollowItsNodes",
	},
	{
		name: "copies share a writable volume without consent",
		file: "reconcile/compose/copies.go", check: `case writablePath(r) != "" &&`, without: "case false &&",
		pkg: "cmd/mesh/", test: "TestScaleRefusesCopiesThatCannotRun",
	},
	{
		name: "a restore changes a database's collation",
		file: appdata + "database.go", check: "dumpedICULocale(script)", without: `""`,
		pkg: appdata, test: "TestRestoreCoversExtraDatabasesAndKeepsEachCollation",
	},
	{
		name: "a backup omits an extra database that has disappeared",
		file: appbackup + "extras.go", check: "i < 0 || r.AllowEmpty", without: "true",
		pkg: appbackup, test: "TestExtraDatabaseIsNeverOmittedSilently",
	},
	{
		name: "the installer overwrites a working token",
		file: "genesis/internal/installation/identity.go", check: "cmp.Or(file.Token, in.Keys.Token)", without: "in.Keys.Token",
		pkg: "genesis/internal/installation/", test: "TestOperatorContextKeepsAReplacedToken",
	},
	{
		name: "a mail server gets the password without TLS",
		file: "reconcile/internal/events/events/mail.go", check: `localRelay := s.token == "" &&`, without: "localRelay :=",
		pkg: "reconcile/internal/events/events/", test: "TestSendMail",
	},
	{
		name: "a forge gets the statuses of another repository",
		file: "reconcile/internal/events/events/receiver.go", check: "found && to.coversRepository(status.repository)", without: "found",
		pkg: "reconcile/internal/events/events/", test: "TestForgesGetTheStatusesOfTheirRepository",
	},
	{
		name: "the registry accepts a revoked token",
		file: "registry/server/auth.go", check: "if g.revoked.revokes(claims.Subject) {", without: "if false {",
		pkg: "reconcile/internal/artifacts/registries/", test: "TestRegistryRefusesRotatedAndForgottenTokens",
	},
	{
		name: "a server returns to its old data without consent",
		file: "genesis/internal/serverupgrade/nodes.go", check: "&& !discardWrites", without: "&& false",
		pkg: "genesis/internal/serverupgrade/", test: "TestRevertNeedsConsentOnceANodeIsUpgraded",
	},
	{
		name: "a half-moved data directory names a version",
		file: "genesis/internal/convert/steps.go", check: "c.writeVersion(c.data, noVersion)", without: "nil",
		pkg: "genesis/internal/convert/", test: "TestResumeLeavesOneVersionAfterAKillAtEachStep",
	},
	{
		name: "a file from the release is not verified",
		file: "internal/install/releasefile/releasefile.go", check: "if ended &&", without: "if false && ended &&",
		pkg: "genesis/internal/images/", test: "TestDamagedReleaseIsRefusedUntilTheCompletePackageIsImported",
	},
	{
		name: "a new controller starts without a plugin",
		file: "reconcile/internal/access/loadedplugins/loadedplugins.go", check: "&& !exempt", without: "&& false",
		pkg: "reconcile/", test: "TestOnlyARollbackOrRestoreStartsWithoutARequiredPlugin",
	},
	{
		name: "an upgrade imports source without the added plugins",
		file: "genesis/source.go", check: ` && len(set) == 0`, without: " && true",
		pkg: "genesis/", test: "TestImportedSourceHasTheStoredPlugins",
	},
	{
		name: "an upgrade uses packaged programs for changed source",
		file: "genesis/internal/prebuilt/prebuilt.go", check: "tree == m.Tree", without: "len(tree) == len(m.Tree)",
		pkg: "genesis/internal/initbuild/", test: "TestUpgradePublishesProgramsOnlyForTheirOwnSource",
	},
	{
		name: "a secret is stored in the log archive",
		file: "reconcile/host/internal/logarchive/copy.go", check: "c.Redact(resource, line)", without: "line",
		pkg: "reconcile/host/internal/logarchive/", test: "TestSearchConfirmsNoSecret",
	},
	{
		name: "a log search matches a line before its redaction",
		file: "reconcile/host/commands/log_search.go", check: "line = m.Search.RedactLine(resource, line)", without: "",
		pkg: "reconcile/host/", test: "TestServiceLogSearchHidesReplacedSecrets",
	},
	{
		name: "a node's signature admits any address",
		file: "reconcile/internal/model/inventory/admission_methods.go", check: "if in.Source != source {", without: "if false {",
		pkg: "reconcile/internal/model/inventory/", test: "TestHostsLearnWhichMachinesAreAdmitted",
	},
	{
		name: "strangers lock a known browser out",
		file: "reconcile/internal/access/signin/password_limits.go", check: "return id, h.hash != nil &&", without: "return id, false &&",
		pkg: "reconcile/internal/access/signin/", test: "TestWrongPasswordsAreLimitedWithoutLockingOutTheOwner",
	},
	{
		name: "a sign-in link sets a password",
		file: "reconcile/internal/access/signin/invitations.go", check: "AND l.invitation AND", without: "AND",
		pkg: "reconcile/internal/access/signin/", test: "TestOnlyTheNewestInvitationSetsAPasswordOnce",
	},
	{
		name: "setup accepts a changed SSH host key",
		file: "cmd/mesh/internal/remote/remote.go", check: `config["stricthostkeychecking"] == "false"`, without: "false",
		pkg: "cmd/mesh/internal/remote/", test: "TestChangedHostKeyIsRefusedWithoutRetries",
	},
	{
		name: "setup overwrites the token of another mesh",
		file: "cmd/mesh/internal/contexts/contexts.go", check: "stored.Fingerprint != file.Fingerprint", without: "false",
		pkg: "cmd/mesh/internal/contexts/", test: "TestSaveReplacesNeitherAnotherMeshNorTheDefault",
	},
	{
		name: "a module closes the SSH port",
		file: "reconcile/host/internal_ports.go", check: "!slices.Contains(publicPorts, port)", without: "true",
		pkg: "reconcile/host/", test: "TestInternalServersExcludeSSHAndOtherPrograms",
	},
	{
		name: "a launch drops a Compose key that isolates a service",
		file: "internal/project/composefile/strict.go", check: "r.addError(keyPath", without: "r.addDecision(keyPath",
		pkg: "builder/inspect/", test: "TestPlans",
	},
	{
		name: "an image may contain a private variable",
		file: "builder/image.go", check: "len(values) > 0", without: "len(values) > 99",
		pkg: "builder/", test: "TestImageMustNotContainPrivateVariables",
	},
	{
		name: "a push sends the build of a pull request",
		file: "reconcile/internal/artifacts/builds/purpose.go", check: "return purposeCandidate, nil", without: "return purposePush, nil",
		pkg: "cmd/mesh/", test: "TestPushSendsOnlyTheDesiredCommit",
	},
	{
		name: "a push sends the build of a cancelled deploy",
		file: "reconcile/internal/workflows/operations/build.go", check: "!cancelled && !expired", without: "!cancelled || !expired",
		pkg: "cmd/mesh/", test: "TestPushSendsOnlyTheDesiredCommit",
	},
	{
		name: "a preview's build gets private variables",
		file: "reconcile/internal/artifacts/builds/variables.go", check: "!environment.Preview", without: `environment.Name != ""`,
		pkg: "cmd/mesh/", test: "TestChangedBuildVariableRebuildsTheDeployedCommit",
	},
	{
		name: "an import accepts a truncated dump",
		file: "internal/data/dbdump/postgres.go", check: "case c.marked && !c.complete:", without: "case false:",
		pkg: "internal/data/dbdump/", test: "TestConvertRefusesADumpThatIsCutAtAnyLine",
	},
	{
		name: "an import runs as the superuser",
		file: appdata + "import.go", check: `"--username="+restored`, without: `"--username=postgres"`,
		pkg: appdata, test: "TestImportLoadsAForeignDumpWithTheOwnersPermissions",
	},
	{
		name: "a push releases a consumer after its provider has failed",
		file: "reconcile/internal/release/releases/run.go", check: "r.siblings.failure(r)", without: `""`,
		pkg: "reconcile/internal/release/releases", test: "TestPushHoldsBackTheConsumersOfAFailedProvider",
	},
	{
		name: "a host encrypts secrets to any key",
		file: "reconcile/host/internal/appdata/escrow.go", check: "t.pinRecipient(t.Version.Recipient)", without: "error(nil)",
		pkg: "reconcile/host/internal/appdata/", test: "TestEscrowEncryptsOnlyOwnSecretsToThePinnedKey",
	},
	{
		name: "a failed restore keeps the backup's version",
		file: appbackup + "version_apply.go", check: "return r.undoVersion(ctx, tx)", without: "return nil",
		pkg: appbackup, test: "TestRestoreWithVersionIsAtomicAndCanBeUndone",
	},
	{
		name: "a deploy deletes data outside volumes",
		file: "reconcile/internal/release/releases/written.go", check: "r.stopForData(ctx, found)", without: "error(nil)",
		pkg: "cmd/mesh/", test: "TestDeployStopsForDataOutsideVolumes",
	},
	{
		name: "the registry collects an orphan that a publisher has just used",
		file: "registry/server/orphans.go", check: "used.Before(s.orphaned[digest])", without: "!s.orphaned[digest].IsZero()",
		pkg: "registry/", test: "TestOrphansAreCollectedEarlyUnlessAPublisherUsesThem",
	},
	{
		name: "an application is suspended for the writes of others",
		file: "reconcile/host/internal/diskguard/growth.go", check: "growth/3", without: "growth*0",
		pkg: "reconcile/host/internal/diskguard/", test: "TestApplicationIsNotSuspendedForOthersWrites",
	},
	{
		name: "a new image wins over a file that was written after the start-up",
		file: "reconcile/host/internal/layer/origins.go", check: "(!stored.has(c.Path) || stored.isFromStartup(c.Path))", without: "true",
		pkg: "reconcile/host/internal/layer/", test: "TestNewImageWinsOnlyOverARecordedEditOfTheStartup",
	},
	{
		name: "a kept database loses its journal",
		file: "reconcile/host/internal/layer/store.go", check: "s.markPresent(linked + suffix)", without: "_ = suffix",
		pkg: "reconcile/host/internal/layer/", test: "TestCarriedSQLiteStaysInTheVolumeWithItsJournal",
	},
	{
		name: "a removal ignores the failure of its restore point",
		file: "reconcile/internal/workflows/operations/remove_point.go", check: `case status.Failure != "":`, without: "case false:",
		pkg: appbackup, test: "TestRemovalDeletesOnlyWhatItHasSaved",
	},
	{
		name: "a deploy evicts the restore point of a removal",
		file: appdata + "point_eviction.go", check: "case exists(marker):", without: "case true:",
		pkg: appdata, test: "TestEvictionTakesOnlyRoutinePoints",
	},
	{
		name: "a copy replaces files without --overwrite",
		file: "internal/protocol/filecopy/receive.go", check: "&& !r.Overwrite", without: "&& false",
		pkg: "internal/protocol/filecopy/", test: "TestReceive",
	},
	{
		name: "a restore reads another module without permission",
		file: appbackup + "from_module.go", check: "{in.Module, backupOwner(in)}", without: "{in.Module}",
		pkg: appbackup, test: "TestRestoreFromAnotherModule",
	},
	{
		name: "a failed change of config ships with the next deploy",
		file: "reconcile/internal/workflows/operations/change.go", check: "c.Applied.undo(ctx, ext, tx, op.Module)", without: "error(nil)",
		pkg: "cmd/mesh/", test: "TestDeployCarriesItsConfigChange",
	},
	{
		name: "a deploy does not wait for a move",
		file: "reconcile/internal/release/releases/hold.go", check: "others = append(others, hold.Entry())", without: "",
		pkg: appbackup, test: "TestMoveRefusesOrQueuesEveryOtherChange",
	},
	{
		name: "a restored mesh ignores a later move",
		file: appbackup + "adopt.go", check: "r.Generation <= known[r.Module]", without: "true || r.Generation <= known[r.Module]",
		pkg: appbackup, test: "TestRestoredMeshKeepsTheDataThatHasMoved",
	},
	{
		name: "a restore delivers no data",
		file: appbackup + "hosts_test.go", check: "h.data[staged] = slices.Clone(h.snapshots[snapshot])",
		without: "h.data[staged] = slices.Clone(h.snapshots[snapshot]); if h.show(api.BackupRun{ID: in.Run}).Kind == api.RunRestore { h.data[staged] = []int{} }",
		pkg:     appbackup, test: "TestHistory",
	},
	{
		name: "a move ignores an unreachable replica",
		file: appbackup + "plan.go", check: "p.checkReplicasReachable(p.affectedModules(c))", without: "error(nil)",
		pkg: appbackup, test: "TestMoveNeedsEveryReplicaToStop",
	},
	{
		name: "an undone move deletes new writes",
		file: appbackup + "commands.go", check: "&& r.Exposed", without: "&& false",
		pkg: appbackup, test: "TestUndoneMoveNamesTheWritesOfAnUnhealthyReplica",
	},
	{
		name: "the last full backup of an emptied volume expires",
		file: appbackup + "step_record.go", check: "r.recordEmptied(ctx, tx, earlier)", without: "error(nil)",
		pkg: appbackup, test: "TestEmptiedVolumeKeepsItsLastFullBackup",
	},
	{
		name: "a restore replaces an unmounted volume",
		file: appbackup + "plan.go", check: "p.checkMounted(in.Module, node, part)", without: "error(nil)",
		pkg: appbackup, test: "TestRestoreRefusesAVolumeThatIsNotMounted",
	},
	{
		name: "a recovery starts a module without its data",
		file: appbackup + "recovery/loss.go", check: "inventory.SetStopped(ctx, c, tx, user, true)", without: "error(nil)",
		pkg: appbackup, test: "TestRecoveryReturnsDeployedVersionsWithTheirData",
	},
	{
		name: "a recovery replaces the data of a node that has survived",
		file: appbackup + "recovery/nodes.go", check: "node.Lost && last.Restored && HasSurvived(last)", without: "false",
		pkg: appbackup, test: "TestRecoveryRestoresOnlyTheNodesThatAreLost",
	},
	{
		name: "a restore writes no restore point",
		file: appbackup + "turn.go", check: "p.addRestorePoint(r)", without: "",
		pkg: appbackup, test: "TestRestorePointUndoesARestoreWithoutATarget",
	},
	{
		name: "a backup reads the live files",
		file: appdata + "instant.go", check: "s.upload(ctx, s.Node, copies)", without: "s.upload(ctx, s.Node, s.paths[:len(copies)])",
		pkg: appdata, test: "TestRestore/instant",
	},
	{
		name: "a restore replaces a system directory",
		file: appdata + "replaceable.go", check: "slices.Contains(systemDirectories, live)", without: "false",
		pkg: appdata, test: "TestSystemDirectoryIsNotReplaceable",
	},
	{
		name: "a copy trusts the times of a mapped file",
		file: mirror + "mirror.go", check: "mappedInodes()", without: "nil",
		pkg: mirror, test: "TestMirrorFindsWritesThatKeepTheModificationTime",
	},
	{
		name: "a copy fills the disk",
		file: mirror + "content.go", check: "CheckSpace(c.dir, 0)", without: "error(nil)",
		pkg: mirror, test: "TestMirrorNeverFillsTheDisk",
	},
}

// apply returns the mutant's file without the check.
func (m mutant) apply(t *testing.T) []byte {
	t.Helper()
	source, err := os.ReadFile(filepath.Join(checkout, m.file))
	if err != nil {
		t.Fatal(err)
	}
	if count := bytes.Count(source, []byte(m.check)); count != 1 {
		t.Fatalf("%s contains %q %d times, want once", m.file, m.check, count)
	}
	return bytes.Replace(source, []byte(m.check), []byte(m.without), 1)
}

func TestEachMutantMatchesTheSource(t *testing.T) {
	for _, m := range mutants {
		t.Run(m.name, func(t *testing.T) { m.apply(t) })
	}
}

func TestEachMutantIsCaughtByATestOfMakeTestAll(t *testing.T) {
	for _, m := range mutants {
		name, _, _ := strings.Cut(m.test, "/")
		files, _ := filepath.Glob(filepath.Join(checkout, m.pkg, "*_test.go"))
		exists := slices.ContainsFunc(files, func(file string) bool { return strings.Contains(golden.Read(t, file), "func "+name+"(") })
		if !exists || regexp.MustCompile(testenv.LongTests).MatchString(name) {
			t.Errorf("make test-all does not run %s, which catches the mutant %q", name, m.name)
		}
	}
}
