package fleet_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

// usage is what some work has cost a controller and its database.
type usage struct {
	seconds                    float64 // elapsed
	controllerCPU, databaseCPU float64 // in seconds
	queries                    float64 // every statement counts, also BEGIN and COMMIT
	bytes                      float64 // allocated by the controller
}

func (u usage) cpu() float64 { return u.controllerCPU + u.databaseCPU }

func (u usage) String() string {
	return fmt.Sprintf("%.2f s, CPU %.2f s + %.2f s in PostgreSQL, %.0f queries, %.0f MiB allocated",
		u.seconds, u.controllerCPU, u.databaseCPU, u.queries, u.bytes/(1<<20))
}

// startMeasuring returns a function that returns the usage since, without the elapsed time. A profile gets the name.
func (c *controller) startMeasuring(name string) (stop func() usage) {
	if c.profiler != nil {
		c.profiler.start(name)
	}
	c.exec(`SELECT pg_stat_statements_reset()`)
	before := c.totalUsage()
	return func() usage {
		after := c.totalUsage()
		if c.profiler != nil {
			c.profiler.stop(name, c.pool)
		}
		return usage{
			controllerCPU: after.controllerCPU - before.controllerCPU,
			databaseCPU:   after.databaseCPU - before.databaseCPU,
			queries:       after.queries - before.queries,
			bytes:         after.bytes - before.bytes,
		}
	}
}

func (c *controller) totalUsage() usage {
	u := usage{
		controllerCPU: testenv.ProcessCost(c.b, c.cmd.Process.Pid).Processor.Seconds(),
		databaseCPU:   c.databaseCPU(),
		bytes:         c.allocatedBytes(),
	}
	must(c.b, c.pool.QueryRow(c.b.Context(), `SELECT coalesce(sum(calls), 0)::float8 FROM pg_stat_statements(false)`).Scan(&u.queries))
	return u
}

// peakMiB returns the most resident memory that the controller's process has had.
func (c *controller) peakMiB() float64 { return testenv.ProcessCost(c.b, c.cmd.Process.Pid).MiB() }

func (c *controller) allocatedBytes() (total float64) {
	config := pki.ClientConfig(c.address.Fingerprint)
	config.ServerName = pki.ControllerName
	client := http.Client{Transport: &http.Transport{TLSClientConfig: config, DisableKeepAlives: true, DisableCompression: true}}
	response, err := client.Get(c.address.URL + "/metrics")
	must(c.b, err)
	defer response.Body.Close()
	metrics, err := io.ReadAll(response.Body)
	must(c.b, err)
	_, value, _ := strings.Cut(string(metrics), "\ngo_memstats_alloc_bytes_total ")
	_, err = fmt.Sscan(value, &total)
	must(c.b, err)
	return total
}

// databaseCPU returns the CPU time of all of PostgreSQL's processes in seconds. That includes those that have ended, because
// the controller replaces its connections during a long push.
func (c *controller) databaseCPU() float64 {
	const ticksPerSecond = 100
	server := fmt.Sprintf("/proc/%d/stat", c.database.PID)
	for {
		before := readProcess(server)
		total := before.own + before.ended
		files, err := filepath.Glob("/proc/[0-9]*/stat")
		must(c.b, err)
		for _, file := range files {
			if p := readProcess(file); p.parent == c.database.PID {
				total += p.own
			}
		}
		if readProcess(server).ended == before.ended { // or a process may have been missed
			return float64(total) / ticksPerSecond
		}
	}
}

// process holds the CPU time of a process and of its ended children, in ticks.
type process struct{ parent, own, ended int }

// readProcess returns the zero value if the process has ended.
func readProcess(statFile string) process {
	stat, err := os.ReadFile(statFile)
	if err != nil {
		return process{}
	}
	afterName := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	field := func(number int) int { // as numbered in proc_pid_stat(5)
		value, _ := strconv.Atoi(string(afterName[number-3]))
		return value
	}
	return process{parent: field(4), own: field(14) + field(15), ended: field(16) + field(17)}
}
