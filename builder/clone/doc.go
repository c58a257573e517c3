// Package clone fetches one commit of a repository for a build. Nothing is cached between builds.
//
// [Get] makes a shallow, size-limited fetch of one ref into memory or, for a large repository, into the build
// directory. Files are read directly from blobs and never checked out, so the machine's git configuration,
// hooks, filters, line-ending conversion, credential helpers and umask cannot affect the build. Only
// [Clone.ChangedAt] fetches earlier commits.
//
// A submodule is fetched at its recorded commit when a path in it is first accessed, and counts against the
// same size limit. Its URL must use a supported scheme, and a remote repository may not refer to a local
// path. The job's credential is sent only to the top-level repository's server.
//
// A Git LFS pointer is replaced by its object, which is downloaded when the file or its directory is first
// read, and also counts against the size limit.
//
// [Request.Policy] checks each connection for a submodule or an object, unless it is to the top-level
// repository's server or to one that its URL redirected to.
//
// Local directories are allowed only for a builder run from the command line. Otherwise a job could read any
// repository that the builder's process can access.
//
// Failures are reported as a [fault.Error] with a reason code. Server messages are truncated and credentials
// are redacted.
package clone
