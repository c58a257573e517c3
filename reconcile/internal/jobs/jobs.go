// Package jobs runs the jobs of modules and keeps their history.
package jobs

const workAdvance = "jobs.advance"
