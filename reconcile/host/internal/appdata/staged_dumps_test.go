package appdata

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

// useHangingBucket gives the node a target that responds to no upload while hangs is set.
func (n *node) useHangingBucket(hangs *atomic.Bool) {
	backend := s3mem.New()
	n.must(backend.CreateBucket("bucket"))
	bucket := gofakes3.New(backend).Server()
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method == http.MethodPut && hangs.Load() {
			<-n.Context().Done()
			return
		}
		bucket.ServeHTTP(w, r)
	}))
	n.Cleanup(server.Close)
	n.setTarget(api.BackupTarget{Location: server.URL + "/bucket", AccessKey: "access", SecretKey: "secret", Region: "us-east-1"})
}

func TestHungTargetLocksNoTableOnceTheDumpIsStoppedOrStaged(t *testing.T) {
	t.Parallel()
	n := newImportNode(t, "busy")
	var hangs atomic.Bool
	n.useHangingBucket(&hangs)
	n.sql("postgres", `CREATE DATABASE busy__queue OWNER busy`)
	n.sql("busy__queue", `SET ROLE busy; CREATE TABLE jobs AS SELECT 'saved' AS name`)
	n.sql("busy", `SET ROLE busy; CREATE TABLE users AS SELECT repeat('x', 1000) AS name FROM generate_series(1, 2000)`)
	n.do(command.BackupPrepare)
	hangs.Store(true)
	handle := func(kind command.Kind, in command.BackupIn) error {
		payload, _ := json.Marshal(in)
		_, err := n.runner.Handle(t.Context(), command.Order{Kind: kind.Name, Payload: payload})
		return err
	}
	isLocked := func() bool {
		return n.sql("busy", `SELECT count(*) FROM pg_locks WHERE relation = 'users'::regclass`) != "0"
	}

	var upload sync.WaitGroup
	upload.Go(func() {
		if handle(command.BackupSave, n.in) == nil {
			t.Error("the upload succeeded, want it to be stopped")
		}
	})
	testenv.Eventually(t, testenv.Timeout, "the dump locks the table", isLocked)
	n.must(handle(command.RestoreCommit, command.BackupIn{Run: n.in.Run, Module: n.in.Module, Access: n.in.Access}))
	upload.Wait()
	testenv.Eventually(t, testenv.Timeout, "the table is unlocked", func() bool { return !isLocked() })

	n.in.DumpOnly = true
	n.do(command.BackupSave)
	n.sql("busy", `ALTER TABLE users ADD COLUMN email text`)
	n.sql("busy__queue", `DELETE FROM jobs`)
	hangs.Store(false)
	n.in.DumpOnly = false
	n.in.FromDumps = true
	n.do(command.BackupSave)
	if dir := (&task{Runner: n.runner, BackupIn: n.in}).stagedDumpsDirectory(); exists(dir) {
		t.Errorf("%s exists after the upload, want it deleted", dir)
	}

	n.in.FromDumps = false
	n.do(command.RestoreStage, command.RestoreSwap, command.RestoreCommit)
	got := n.sql("busy", `SELECT count(*) FROM information_schema.columns WHERE table_name = 'users'`) + " " + n.sql("busy__queue", `TABLE jobs`)
	if got != "1 saved" {
		t.Errorf("columns and jobs after the restore = %q, want those of the dump: 1 saved", got)
	}
}
