// Package backup writes a mesh's state to a single file, and loads it during a restore.
//
// The file (see [archive]) contains a database snapshot, the first node's keys and identity ([Installation]),
// and the control plane's artifacts. It never contains module data. Other modules' images are optional.
// Without them, those modules are rebuilt from source after a restore; the backup's summary lists which.
//
// The controller encrypts the file to the public recovery key and streams it to the client, so no disk holds
// plaintext and the CLI needs no key. An interrupted download is detected as truncated.
//
// The database is stored as rows, with the list of applied migrations. A restore applies exactly those
// migrations, loads the rows, and then applies any newer migrations. So the release that wrote a backup, or
// any later one, can restore it. The backup also includes the SQL of plugin migrations, because the installer
// that restores it is built without plugins.
//
// A restore starts a new [Epoch], taken from the current time. A host compares epochs before generations, so it
// accepts a declaration from the new epoch even if it has already seen a higher generation. From then on, it rejects
// declarations from the old control plane.
//
// # Contents
//
//   - All rows, including plugins', because the database is the source of truth. They come from one snapshot, and are
//     copied with COPY because the controller's image has no pg_dump. Transaction IDs are not copied, and neither is a
//     table with the SQL comment "mesh:no-backup", such as the history behind the modules' charts.
//   - The installation's keys, passwords and ports, because nodes pin the servers' keys.
//   - The first node's identity, because its modules' secrets are sealed to it.
//   - The artifacts of the control plane and foundation modules, because nothing can be built without them.
//
// The installer stores its keys in the database, sealed to a key derived from the declaration key, whose holder
// controls every node anyway. Fetching them from the first node would need that node online and add a way for secrets
// to leave a machine.
//
// After a restore, the manifests of omitted artifacts stay, marked as lost, so other nodes keep their declarations.
// The installer rebuilds Mesh's own modules if their source is unchanged. `mesh build --behind` builds the rest,
// assigned modules first.
package backup
