package jobs

import (
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/api"
)

func TestScheduleRunsOnceAcrossControllerRestarts(t *testing.T) {
	m := newMesh(t)
	m.AddController()
	m.deploy(reportJob("2 * * * *"))
	m.Advance(2 * time.Minute)
	m.wantRuns("01-01 00:02 n1 pending")

	m.restartAt("01-01 00:03")
	m.Advance(time.Minute)
	m.report(0, api.JobSucceeded)
	m.wantRuns("01-01 00:02 n1 succeeded")

	m.restartAt("01-01 05:30") // five runs were missed
	m.Advance(3 * time.Minute)
	m.wantStartCommands(2)
	list, err := api.JobList.Do(t.Context(), m, api.JobListIn{})
	if len(m.runs()) != 2 || len(list.Jobs) != 1 || list.Jobs[0].Next.UTC().Format("15:04") != "06:02" {
		t.Errorf("runs = %+v, jobs = %+v, %v; want one more run, and the next at 06:02", m.runs(), list.Jobs, err)
	}
}

func TestScheduleRunsSkippedTimeWhenClocksGoForward(t *testing.T) {
	m := newMesh(t)
	m.restartAt("03-31 00:58")
	m.deploy(reportJob("30 2 * * *"))
	m.Advance(3 * time.Minute)
	m.report(0, api.JobSucceeded)
	m.restartAt("04-01 00:29")
	m.Advance(2 * time.Minute)
	m.wantRuns("03-31 01:00 n1 succeeded", "04-01 00:30 n1 pending")
}

func TestScheduleRunsRepeatedTimeOnceWhenClocksGoBack(t *testing.T) {
	m := newMesh(t)
	m.restartAt("10-27 00:29")
	m.deploy(reportJob("30 2 * * *"))
	m.Advance(2 * time.Minute)
	m.report(0, api.JobSucceeded)
	for _, minuteBefore := range []string{"10-27 01:29", "10-28 01:29"} {
		m.restartAt(minuteBefore)
		m.Advance(2 * time.Minute)
	}
	m.wantRuns("10-27 00:30 n1 succeeded", "10-28 01:30 n1 pending")
}

func TestSweepEnqueuesEachMinuteOnce(t *testing.T) {
	m := newMesh(t)
	m.Advance(59 * time.Second)
	var keys, enqueued int
	m.check(m.Store.QueryRow(t.Context(), `SELECT count(*), sum(generation) FROM mesh.work WHERE kind = $1`, workSchedule).Scan(&keys, &enqueued))
	if keys != 1 || enqueued != 1 {
		t.Errorf("queue has %d keys, enqueued %d times; want one, enqueued once", keys, enqueued)
	}
}

func TestRunsNeverOverlap(t *testing.T) {
	m := newMesh(t)
	m.deploy(reportJob("* * * * *"))
	m.Advance(2 * time.Minute)
	m.report(0, api.JobRunning)
	_, err := api.JobStart.Do(t.Context(), m, api.JobStartIn{Module: "shop", Job: "report", Node: "n2"})
	if err == nil || !strings.Contains(err.Error(), "already running on n1") {
		t.Errorf("error = %v, want a conflict", err)
	}
	m.startReleaseJob()
	m.wantStartCommands(1)
	m.report(0, api.JobFailed)
	m.wantStartCommands(2)
	m.wantRuns("01-01 00:01 n1 failed", "01-01 00:02 n1 skipped", "01-01 00:02 n1 pending")
	m.wantFinding("jobs.failed")
}

func TestScheduleFollowsTheRunningRelease(t *testing.T) {
	m := newMesh(t)
	m.deploy(reportJob("*/2 * * * *"))
	m.push(reportJob("* * * * *"))
	m.Advance(3 * time.Minute)
	m.wantRuns("01-01 00:02 n1 pending")

	m.push() // the module is stopped, and its missed run is not made up for
	m.Advance(time.Minute)
	m.deploy(reportJob("*/2 * * * *"))
	m.Advance(time.Minute)
	m.wantRuns("01-01 00:02 n1 pending")
}

func TestScheduleWaitsForAnOnlineNode(t *testing.T) {
	m := newMesh(t)
	m.deploy(reportJob("1 * * * *"))
	m.exec(`UPDATE mesh.reports SET received_at = '-infinity'`)
	m.Advance(7 * time.Minute)
	m.wantFinding("jobs.overdue")
	m.exec(`UPDATE mesh.reports SET received_at = 'infinity' WHERE node = 'n2'`)
	m.Advance(time.Minute)
	m.wantRuns("01-01 00:08 n2 pending")
}
