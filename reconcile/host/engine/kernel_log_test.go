package engine

import (
	"testing"
	"time"
)

func TestHasOOMKill(t *testing.T) {
	t.Parallel()
	const summary = "[  380.423805] oom-kill:constraint=CONSTRAINT_MEMCG,nodemask=(null),cpuset=/,mems_allowed=0,oom_memcg=/docker,task_memcg="
	for _, c := range []struct {
		name    string
		record  string
		started time.Duration
		want    bool
	}{
		{"cgroupfs", "<6>" + summary + "/docker/e1d7,task=app,pid=7,uid=0", 380 * time.Second, true},
		{"systemd", "<6>" + summary + "/system.slice/docker-e1d7.scope,task=app,pid=7,uid=0", 380 * time.Second, true},
		{"an earlier run", "<6>" + summary + "/docker/e1d7,task=app,pid=7,uid=0", 381 * time.Second, false},
		{"another container", "<6>" + summary + "/docker/071b,task=e1d7,pid=7,uid=0", 380 * time.Second, false},
		{"written by a process", "<14>" + summary + "/docker/e1d7,task=app,pid=7,uid=0", 380 * time.Second, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			log := "<6>[    0.000000] Linux version 6.1\n" + c.record + "\n"
			if got := hasOOMKill(log, "e1d7", c.started); got != c.want {
				t.Errorf("hasOOMKill = %v, want %v", got, c.want)
			}
		})
	}
}
