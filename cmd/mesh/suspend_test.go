package main

import "testing"

func TestSuspendAndResume(t *testing.T) {
	m := newMesh(t)
	m.Source("web", "1")
	m.run("repo", "suspend", repository).wantExit(exitDone).wantStdout("is suspended")
	m.run("repo", "ls").wantExit(exitDone).wantStdout(repository, "suspended")
	m.run("status").wantExit(exitDone).wantStdout("web", "suspended")
	m.run("behind").wantExit(exitDone).wantStdout("its repository is suspended").wantStderr(repository + " is suspended, last read")
	m.run("doctor").wantStdout("repository.suspended", "mesh repo resume "+repository)
	m.run("repo", "resume", repository).wantExit(exitDone).wantStdout("resumed polling")
	m.run("module", "suspend", "web").wantExit(exitDone)
	m.run("behind").wantExit(exitDone).wantStdout("suspended by anna")
	m.run("module", "resume", "web").wantExit(exitDone)
	m.run("module", "resume", "web").wantExit(exitFailed).wantStderr("is not suspended")
}

func TestBehindWarnsWhenCatalogueIsSilent(t *testing.T) {
	m := newMesh(t)
	m.run("behind", "--exit-code").wantExit(exitDone).wantStdout("nothing is behind")
	if _, err := m.Pool.Exec(t.Context(), `UPDATE catalogue.instances SET poll = '1 minute', led_at = now() - interval '1 hour'`); err != nil {
		t.Fatal(err)
	}
	m.run("behind").wantExit(exitDone).wantStdout("nothing is known to be behind").wantStderr("catalogue silent: ", "has sent no heartbeat for 1h")
	m.run("behind", "--exit-code").wantExit(exitBlocked)
	m.run("status").wantExit(exitDone).wantStderr("catalogue silent: ")
	m.run("doctor").wantExit(exitFailed).wantStdout("catalogue.silent")
}
