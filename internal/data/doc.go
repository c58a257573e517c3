// Package data groups the tools that store and load modules' data. Package reconcile/internal/data decides when they run.
//
//   - restic runs the backup program, and s3bucket connects to a bucket.
//   - dbdump checks and converts database dumps that were written elsewhere.
package data
