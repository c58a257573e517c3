package main

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

func TestBackupTargetNeverSendsTheRecoveryKey(t *testing.T) {
	t.Parallel()
	key, err := backupfile.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	credentials := filepath.Join(t.TempDir(), "s3.env")
	if err := os.WriteFile(credentials, []byte("AWS_ACCESS_KEY_ID=access\nexport AWS_SECRET_ACCESS_KEY='se/cret='\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	const location = "https://s3.example.com/bucket"
	want := api.BackupTargetIn{
		Target: api.BackupTarget{Location: location, AccessKey: "access", SecretKey: "se/cret="}, Secret: key.TargetSecret(), Recipient: key.Recipient(),
	}
	o := scriptedController(t, script(api.BackupTargetSet, func(_ context.Context, in api.BackupTargetIn) (api.BackupRun, error) {
		if in != want || strings.Contains(key.Text("", time.Now()), in.Secret) {
			t.Errorf("request = %+v, want %+v", in, want)
		}
		return api.BackupRun{Kind: api.RunTarget, State: api.RunFailed, Message: "no such bucket"}, nil
	}))
	o.runWithInput(t.Context(), key.Text("lab", time.Now()), nil, "backup", "target", location, "--key-file", "-", "--s3-credentials-file", credentials).
		wantExit(exitFailed).wantStderr("setting the target failed: no such bucket")
	o.run("backup", "target", location).wantExit(exitUsage).wantStderr("--s3-credentials-file")
	o.run("backup", "target", "/mnt/backups").wantExit(exitUsage).wantStderr("--key-file is missing")
}

func TestBackupFetchExplainsRefusedKeyAndTimeout(t *testing.T) {
	t.Parallel()
	testenv.RequireInstalled(t, "restic")
	key, err := backupfile.NewKey()
	credentials := filepath.Join(t.TempDir(), "s3.env")
	if err := errors.Join(err, os.WriteFile(credentials, []byte("AWS_ACCESS_KEY_ID=revoked\nAWS_SECRET_ACCESS_KEY=secret\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasPrefix(r.URL.Path, "/silent") {
			<-r.Context().Done()
		}
		http.Error(w, "<Error><Code>InvalidAccessKeyId</Code></Error>", http.StatusForbidden)
	}))
	defer server.Close()
	o := scriptedController(t)
	fetch := []string{"backup", "fetch", "--key-file", "-", "--s3-credentials-file", credentials}
	o.runWithInput(t.Context(), key.Text("lab", time.Now()), nil, append(fetch, server.URL+"/bucket")...).
		wantExit(exitFailed).wantStderr("refused the access key revoked", "InvalidAccessKeyId", "--s3-credentials-file")
	o.runWithInput(t.Context(), key.Text("lab", time.Now()), nil, append(fetch, server.URL+"/silent", "--timeout", "1s")...).
		wantExit(exitTimeout).wantStderr("read from S3 bucket silent", "--timeout")
}

func TestBackupScheduleChangesOnlyWhatIsGiven(t *testing.T) {
	t.Parallel()
	before := api.BackupPolicy{Schedule: "17 3 * * *", Keep: api.BackupRetention{Last: 3, Daily: 7}, Exclude: []string{"wiki"}}
	want := api.BackupPolicy{Schedule: before.Schedule, Keep: api.BackupRetention{Last: 3, Weekly: 2}, PauseSeconds: map[string]int{"shop": 60, "wiki": 0}}
	want.KeepHours = new(12)
	o := scriptedController(t, respond(api.BackupStatusShow, api.BackupStatus{Location: "/mnt/backups", Policy: before}),
		script(api.BackupPolicySet, func(_ context.Context, in api.BackupPolicy) (api.BackupPolicy, error) {
			if !reflect.DeepEqual(in, want) {
				t.Errorf("policy = %+v, want %+v", in, want)
			}
			return in, nil
		}))
	o.run("backup", "schedule", "--keep-daily", "0", "--keep-weekly", "2", "--keep-hours", "12", "--exclude=", "--pause", "shop=1m", "--pause", "wiki=off").
		wantExit(exitDone).wantStdout("3 last, 0 daily, 2 weekly", "all for 12 hours", "shop for at most 60s")
	o.run("backup", "schedule", "--pause", "shop=500ms").wantExit(exitUsage).wantStderr("whole seconds")
}

func TestBackupRestoreStartsOnlyTheConfirmedBackup(t *testing.T) {
	t.Parallel()
	started := make(chan string, 3)
	o := scriptedController(t, respond(api.BackupScan, api.BackupRun{State: api.RunSucceeded}),
		respond(api.BackupList, api.DataBackups{Backups: []api.DataBackup{{ID: "newest", Time: time.Unix(0, 0)}}}),
		script(api.BackupRestore, func(_ context.Context, in api.RestoreIn) (api.BackupRun, error) {
			if !in.DryRun {
				started <- in.Backup
			}
			return api.BackupRun{Module: in.Module, Kind: api.RunRestore, Backup: "newest", State: api.RunSucceeded}, nil
		}))
	o.run("backup", "restore", "shop").wantExit(exitUsage).wantStderr("no terminal", "restore shop from backup newest")
	o.run("backup", "restore", "shop", "--dry-run", "-y").wantExit(exitDone).wantStdout("from backup newest of 1970-01-01T00:00:00Z")
	o.run("backup", "restore", "shop", "-y").wantExit(exitDone).wantStdout("restore of shop succeeded")
	if len(started) != 1 || <-started != "newest" {
		t.Error("want exactly one restore, of the backup that the plan named")
	}
}

func TestRestoreAndMoveExit4IfALaterStepFails(t *testing.T) {
	t.Parallel()
	const message = "the data is restored, but a later step failed: start worker: it is broken; run mesh start worker"
	run := api.BackupRun{Module: "shop", Kind: api.RunRestore, State: api.RunSucceeded, Message: message, Steps: []api.BackupStep{
		{Description: "start shop", State: api.StepDone}, {Description: "start worker", State: api.StepFailed},
	}}
	o := scriptedController(t, respond(api.BackupScan, api.BackupRun{State: api.RunSucceeded}), respond(api.BackupList, api.DataBackups{}),
		respond(api.BackupRestore, run), respond(api.BackupMove, run))
	o.run("backup", "restore", "shop", "-y").wantExit(exitPartly).wantStderr("restore of shop partly failed: " + message)
	o.run("backup", "restore", "shop", "-y", "-o", "json").wantExit(exitPartly).wantStdout(message)
	o.run("move", "shop", "--to", "n3", "-y").wantExit(exitPartly).wantStderr(message)
}

func TestMoveReportsThatTheOriginalIsKept(t *testing.T) {
	t.Parallel()
	o := scriptedController(t, respond(api.BackupMove, api.BackupRun{Module: "shop", Kind: api.RunMove, State: api.RunSucceeded}))
	o.run("move", "shop", "--provider", "postgres@n3", "-y").wantExit(exitDone).
		wantStdout("move of shop succeeded").wantStderr("the original data is kept on the old node")
}

func TestBackupListPointsToTheBackupsOfModules(t *testing.T) {
	t.Parallel()
	o := scriptedController(t, respond(api.BackupShow, api.Backups{}))
	o.run("backup", "ls").wantExit(exitDone).wantStderr("mesh backup ls MODULE")
}

func TestRestoreOfAPointReadsNoTargetAndPrintsTheUndo(t *testing.T) {
	t.Parallel()
	parts := []api.BackupPart{{Kind: api.PartVolume, Name: "files", Node: "n1", Live: api.LiveNoSpace}}
	point := api.RestorePoint{ID: "first", Parts: parts, Reason: "before the restore of old"}
	run := api.BackupRun{Module: "shop", Kind: api.RunRestore, Backup: "first", State: api.RunFailed, DataInPlace: true, RestorePoint: "second"}
	o := scriptedController(t, respond(api.BackupList, api.DataBackups{Points: []api.RestorePoint{point}}), respond(api.BackupRestore, run))
	o.run("backup", "ls", "shop").wantExit(exitDone).wantStdout("may be inconsistent", "restore point before the restore of old")
	o.run("backup", "restore", "shop", "first", "-y").wantExit(exitPartly).wantStderr("to undo: mesh backup restore shop second")
}

func TestBackupListShowsPointsOfIgnoredFilesOnRequest(t *testing.T) {
	t.Parallel()
	points := []api.RestorePoint{{ID: "uploads"}, {ID: "npmlog", Ignored: true}}
	o := scriptedController(t, respond(api.BackupList, api.DataBackups{Points: points}))
	listed := o.run("backup", "ls", "shop").wantExit(exitDone).wantStdout("uploads", "ignored files: 1; --all lists them").stdout
	if strings.Contains(listed, "npmlog") {
		t.Errorf("output = %q, want no point of ignored files", listed)
	}
	o.run("backup", "ls", "shop", "--all").wantExit(exitDone).wantStdout("uploads", "npmlog")
	o.run("backup", "ls", "shop", "-o", "json").wantExit(exitDone).wantStdout("uploads", "npmlog")
}

func TestReplacingTheKeyNamesTheTargetThatKeepsTheOldOne(t *testing.T) {
	t.Parallel()
	o := scriptedController(t, respond(api.BackupShow, api.Backups{Key: &api.RecoveryKey{}}), respond(api.BackupKey, api.RecoveryKey{}),
		respond(api.BackupStatusShow, api.BackupStatus{Location: "/mnt/backups"}))
	o.run("backup", "key", "--replace").wantExit(exitDone).wantStderr("/mnt/backups still need the previous key", "echo age1", "mesh backup target")
}

func TestBackupRunWaitsForAScheduledBackup(t *testing.T) {
	t.Parallel()
	var calls atomic.Int32
	o := scriptedController(t, script(api.BackupStart, func(context.Context, api.BackupModuleIn) (api.BackupRuns, error) {
		if calls.Add(1) == 1 {
			return api.BackupRuns{}, &api.Error{Code: api.CodeConflict, Message: "busy", Reason: api.ReasonScheduledBackup, Subject: "shop"}
		}
		return api.BackupRuns{Runs: []api.BackupRun{{Module: "shop", Backup: "own", State: api.RunSucceeded}}}, nil
	}))
	o.run("backup", "run", "shop").wantExit(exitDone).wantStderr("waiting for the scheduled backup of shop").wantStdout("wrote backup own of shop")
}

func TestBackupStatusShowsWhatEachModuleWouldLose(t *testing.T) {
	t.Parallel()
	modules := []api.ModuleBackups{{Module: "shop", Newest: time.Unix(1, 0)}, {Module: "wiki"}}
	o := scriptedController(t, respond(api.BackupStatusShow, api.BackupStatus{Location: "/mnt/backups", Modules: modules}))
	o.run("backup", "status").wantExit(exitDone).wantStdout("WOULD LOSE", "writes since ", "everything")
}
