package main

import (
	"fmt"
	"os"
	"path/filepath"
)

// emptyRaceReports creates the directory for the race reports of programs, without those of an earlier run.
func emptyRaceReports(dir string) error {
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.Chmod(dir, os.ModeSticky|0o777) // programs run as several users
}

// addRaceReports prints each report in dir and fails the run for it.
func (r *report) addRaceReports(dir string) {
	files, _ := os.ReadDir(dir) // only a run with -race has the directory
	for _, file := range files {
		name := filepath.Join(dir, file.Name())
		text, _ := os.ReadFile(name) // the problem below names the file in any case
		fmt.Fprintf(r.out, "--- RACE: %s\n", name)
		r.printFailureOutput(&result{output: text})
		r.problems = append(r.problems, "a program that the tests started has a data race: see "+name)
	}
}
