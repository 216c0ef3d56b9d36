// SPDX-License-Identifier: Apache-2.0

package house

import (
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"lateral/internal/testutil/lab"
)

// importRules says which other packages of this module a package may import, and why it
// must not import more. The root package and cmd may import all, and all may import
// internal/base/invariant and internal/base/borrow, which check nothing in normal
// builds, internal/base/coherence and internal/base/role, which only name modes and roles, and internal/base/textfmt,
// which gives messages their nouns.
var importRules = map[string]struct {
	may []string
	why string
}{
	"cache":                                   {[]string{"internal/base/javakey"}, "the shared types depend on nothing but the names of keys"},
	"internal/base/javakey":                   {[]string{"javaser"}, "the identity and the name of a key follow from its stream alone"},
	"internal/ops/sysinfo":                    {nil, "a machine has interfaces and sockets whether or not there is a cache on it"},
	"ccf":                                     {[]string{"cache", "secret"}, "configuration is read before anything else exists"},
	"internal/cluster/invitation":             {[]string{"internal/ops/sysinfo", "internal/cluster/netconn", "secret"}, "it is a text, and joins nothing by itself"},
	"internal/base/watchdog":                  {nil, "it moves a loop between goroutines, and knows nothing of its work"},
	"internal/base/textfmt":                   {nil, "every package may import it"},
	"ccf/stock":                               {[]string{"ccf", "cache"}, "it only holds files"},
	"internal/app/node":                       {[]string{"cache", "ccf", "fields", "internal/base/sleep", "internal/base/valuecodec", "internal/cluster/clock", "internal/cluster/converge", "internal/cluster/discovery", "internal/cluster/endpoints", "internal/cluster/jcs", "internal/cluster/local", "internal/cluster/mesh", "internal/cluster/mesh/bus", "internal/cluster/mesh/survey", "internal/cluster/rotation", "internal/db", "internal/db/backing", "internal/db/evictionflags", "internal/db/cmdlock", "internal/db/localdb", "internal/db/membership", "internal/db/replication", "internal/db/replication/commands", "internal/db/replication/splitbrain", "internal/db/replication/replica", "internal/db/replication/transport", "internal/db/shared", "internal/db/tieradmin", "internal/ops/health", "internal/ops/history", "internal/ops/sysinfo", "internal/redis/setting", "internal/regions/cached", "internal/regions/exact", "internal/regions/exact/consensus", "internal/regions/exact/groups", "internal/regions/fetch", "internal/regions/jcs/javanodes", "internal/regions/jcs/link", "internal/regions/jcs/resolve", "internal/regions/jcs/resolve/openxchange", "internal/regions/lease", "internal/regions/merge", "internal/regions/region", "internal/regions/repair", "internal/storage/changelog", "internal/storage/collection", "internal/storage/disk", "internal/storage/eviction", "internal/storage/snapshots", "internal/storage/journal", "internal/storage/limits", "internal/storage/persist", "internal/storage/store", "internal/storage/vfs", "internal/transfer/archive", "internal/transfer/archive/flushed", "internal/transfer/archive/retention", "internal/transfer/bulk", "internal/transfer/bulk/ingest", "secret"}, "it puts the parts together; a rule that needs another package belongs in db, regions or storage"},
	"internal/regions/region":                 {[]string{"internal/storage/journal", "cache", "internal/storage/changelog", "internal/base/valuecodec", "internal/regions/merge", "internal/storage/store", "internal/storage/collection", "internal/base/javakey"}, "the core must run without sockets, files and clocks"},
	"internal/regions/merge":                  {[]string{"cache", "internal/storage/store", "internal/storage/collection"}, "it decides between versions, and sends nothing"},
	"internal/storage/store":                  {[]string{"internal/base/burst", "internal/base/sleep", "internal/storage/changelog", "internal/base/valuecodec", "internal/storage/eviction", "cache", "internal/storage/collection"}, "memory knows no peer, and decides between no versions"},
	"fields":                                  {[]string{"cache", "internal/base/valuecodec"}, "merging two hashes needs no region"},
	"internal/storage/collection":             {[]string{"cache", "fields", "internal/base/valuecodec"}, "merging two collections needs no region"},
	"internal/redis/command/hll":              {nil, "a sketch is a string"},
	"internal/redis/command/geo":              {nil, "a place is a number"},
	"internal/regions/exact/consensus":        {[]string{"cache", "internal/base/valuecodec", "internal/regions/exact/raftlog", "internal/storage/vfs", "internal/base/sleep"}, "a group orders bytes, and is handed a state machine and a transport"},
	"internal/regions/exact/raftlog":          {[]string{"internal/base/valuecodec", "internal/storage/vfs"}, "the files of a member know nothing of its group"},
	"internal/regions/exact":                  {[]string{"internal/base/commandcodec", "cache", "internal/storage/changelog", "internal/storage/collection", "internal/regions/exact/consensus", "internal/base/sleep", "internal/base/valuecodec"}, "the replicated state knows neither links nor listeners"},
	"internal/base/valuecodec":                {[]string{"cache"}, "the fields of every binary format know none of the formats"},
	"internal/storage/changelog":              {[]string{"cache", "internal/base/valuecodec"}, "the log does not depend on its readers"},
	"internal/storage/disk":                   {[]string{"cache", "internal/storage/changelog", "internal/base/sleep", "internal/storage/collection", "internal/storage/vfs"}, "a record on disk is one of the log's; what is behind it is a region, and it knows none"},
	"internal/storage/remote":                 {[]string{"cache", "internal/base/sleep", "internal/storage/collection", "internal/storage/remote/format"}, "what is on a server is a key, a value and a version; what is behind it is a region, and it knows none"},
	"internal/cluster/converge":               {[]string{"cache", "internal/base/valuecodec"}, "comparing two views needs neither"},
	"internal/cluster/jcs":                    {[]string{"cache", "javaser", "internal/base/javakey"}, "what Java nodes say can be read without a node"},
	"internal/regions/jcs/link":               {[]string{"cache", "internal/storage/changelog", "javaser", "internal/cluster/jcs", "internal/base/sleep", "internal/cluster/netconn", "internal/base/javakey"}, "Java nodes are linked with without knowing the mesh"},
	"javaser":                                 {nil, "Java's streams exist without JCS and without a cache"},
	"metrics":                                 {[]string{"internal/ops/health", "cache"}, "it renders what a node says of itself and nothing else"},
	"internal/cluster/rawsock":                {nil, "it knows descriptors only"},
	"internal/cluster/netconn":                {nil, "every listener uses it"},
	"packaging/module":                        {nil, "it copies the source, and is no part of it"},
	"internal/storage/persist":                {[]string{"internal/base/burst", "cache", "internal/storage/changelog", "internal/base/valuecodec", "internal/storage/vfs", "internal/base/sleep"}, "it stores records in order, and does not know what they mean"},
	"internal/transfer/archive":               {[]string{"cache", "internal/transfer/archive/flushed", "internal/transfer/archive/retention", "internal/storage/persist", "internal/base/sleep", "internal/base/textfmt", "internal/storage/vfs"}, "it keeps files, and knows neither regions nor connections"},
	"internal/transfer/archive/flushed":       {[]string{"cache", "internal/transfer/archive/retention", "internal/storage/persist", "internal/base/sleep", "internal/base/textfmt", "internal/storage/vfs"}, "it links files, and reads no record"},
	"internal/transfer/archive/retention":     {[]string{"internal/storage/eviction"}, "the node, the server and the reader of redis.conf share it"},
	"internal/transfer/archive/archiveclient": {[]string{"internal/storage/journal", "cache", "internal/transfer/archive", "internal/transfer/archive/flushed", "internal/cluster/converge", "internal/transfer/importer", "internal/cluster/jcs", "internal/storage/persist", "internal/transfer/rdb", "internal/transfer/rdb/export", "internal/regions/region", "internal/transfer/respclient", "internal/storage/store", "internal/base/textfmt", "internal/storage/vfs"}, "it is a client of a service, and runs no node"},
	"internal/storage/vfs":                    {nil, "a file system knows nothing of what it stores"},
	"internal/testutil/memfs":                 {[]string{"internal/storage/vfs"}, "a twin of the file system and nothing more"},
	"internal/base/burst":                     {nil, "it knows only the sizes of a buffer"},
	"internal/base/sleep":                     {nil, "time passes everywhere"},
	"internal/cluster/mesh":                   {[]string{"internal/base/watchdog", "cache", "internal/storage/changelog", "internal/cluster/converge", "internal/base/sleep", "internal/storage/collection", "internal/cluster/netconn", "internal/cluster/rawsock", "internal/base/valuecodec", "internal/ops/health"}, "the protocol is handed regions and a directory; it finds neither by itself"},
	"internal/regions/repair":                 {[]string{"cache", "internal/cluster/mesh", "internal/storage/changelog", "internal/cluster/converge", "internal/base/sleep", "internal/storage/collection", "internal/base/valuecodec"}, "it is handed regions and links, and needs no other protocol"},
	"internal/testutil/meshtest/fake":         {[]string{"cache", "internal/cluster/converge"}, "the tests of package mesh import it"},
	"internal/testutil/meshtest":              {[]string{"cache", "internal/cluster/mesh", "internal/storage/changelog", "internal/base/valuecodec", "internal/testutil/memnet", "internal/testutil/meshtest/fake"}, "it runs a mesh without any of its protocols"},
	"internal/regions/fetch":                  {[]string{"cache", "internal/cluster/mesh", "internal/storage/changelog", "internal/base/valuecodec", "internal/base/sleep"}, "a get needs links, and no other protocol"},
	"internal/regions/lease":                  {[]string{"cache", "internal/cluster/mesh", "internal/cluster/converge", "internal/base/valuecodec", "internal/base/sleep"}, "leases and votes need links and members, and no other protocol"},
	"internal/storage/eviction":               {nil, "it only names policies and reads their settings"},
	"internal/db/shared":                      {[]string{"internal/base/valuecodec", "cache", "internal/cluster/mesh", "internal/base/sleep"}, "it carries settings over links, and knows neither files nor what a setting means"},
	"internal/cluster/rotation":               {[]string{"cache", "secret", "internal/cluster/mesh", "internal/base/sleep"}, "it is handed the list of hosts and a file, and knows neither the order nor a disk"},
	"internal/cluster/mesh/bus":               {[]string{"cache", "internal/cluster/mesh", "internal/base/valuecodec"}, "it carries messages and requests, and knows no client"},
	"internal/redis/resp/handover":            {nil, "builds exchange it, so it follows no type of the server"},
	"internal/app/service/fdstore":            {nil, "it knows descriptors only"},
	"internal/redis/resp/outputlimit":         {nil, "the server and the reader of redis.conf share it"},
	"internal/cluster/mesh/survey":            {[]string{"cache", "internal/cluster/mesh", "internal/cluster/converge", "internal/base/sleep", "internal/base/valuecodec"}, "it only reads, and needs no other protocol"},
	"internal/db":                             {[]string{"cache", "internal/storage/changelog", "internal/storage/collection", "internal/storage/journal", "internal/storage/store"}, "the engine stands directly on the store, and decides between no versions"},
	"internal/storage/journal":                {[]string{"cache", "internal/base/valuecodec", "internal/storage/changelog", "internal/storage/collection", "internal/storage/store"}, "records mean the same for a database and for a cache region"},
	"internal/db/backing":                     {[]string{"cache", "ccf", "internal/base/sleep", "internal/db", "internal/db/replication", "internal/db/backing/masters", "internal/storage/remote/format", "internal/storage/changelog", "internal/base/valuecodec", "internal/storage/eviction", "internal/storage/journal", "internal/storage/remote", "internal/storage/store"}, "it is handed one database and its tier, and knows neither a node nor a client"},
	"internal/db/backing/masters":             {[]string{"cache", "internal/base/sleep", "internal/storage/remote", "internal/storage/remote/format"}, "it routes commands, and knows no database"},
	"internal/storage/remote/format":          {[]string{"cache", "internal/storage/collection"}, "a format has no connection"},
	"internal/testutil/valkeytest":            {[]string{"internal/base/sleep", "internal/db/backing/masters"}, "it stands in for a server, and knows no node"},
	"internal/db/cmdlock":                     {nil, "a lock does not know what it guards"},
	"internal/base/password":                  {[]string{"internal/base/textfmt"}, "a password is read alike by the library and by commands"},
	"internal/redis/setting":                  {[]string{"cache", "internal/redis/resp/outputlimit", "internal/storage/eviction", "internal/transfer/archive/retention"}, "a row says what a value is, and knows none of the parts that use it"},
	"internal/base/invariant":                 {nil, "every package may check itself"},
	"internal/db/replication/view":            {[]string{"cache", "internal/db/replication/ballot"}, "the rules have no clock, lock, socket or file"},
	"internal/db/replication/partial":         {[]string{"cache", "internal/base/valuecodec"}, "the rules of partial copies have no clock, socket or store"},
	"internal/db/replication/ballot":          {nil, "it agrees on bytes"},
	"internal/db/replication/replica":         {[]string{"cache", "internal/storage/changelog", "internal/db/replication/view", "internal/base/valuecodec"}, "it is handed frames and a copy, and knows neither links nor regions"},
	"internal/db/replication":                 {[]string{"internal/base/watchdog", "internal/db/replication/partial", "internal/storage/changelog", "internal/db/replication/ballot", "internal/db/replication/replica", "internal/db/replication/view", "internal/db/cmdlock", "cache", "internal/base/valuecodec", "internal/base/sleep"}, "it is handed peers and links, and knows no command"},
	"internal/db/replication/commands":        {[]string{"internal/storage/store", "internal/transfer/bulk", "internal/storage/collection", "cache", "internal/db/replication", "internal/base/commandcodec", "internal/base/valuecodec"}, "it is handed regions, and knows no link"},
	"internal/db/replication/splitbrain":      {[]string{"cache", "internal/cluster/jcs", "internal/transfer/rdb", "internal/transfer/rdb/export", "internal/storage/store", "internal/storage/collection", "internal/base/valuecodec", "internal/storage/vfs", "internal/base/sleep"}, "it is handed images of regions, and knows no link"},
	"internal/transfer/rdb/export":            {[]string{"internal/cluster/jcs", "cache", "internal/transfer/rdb", "internal/storage/collection"}, "a node writes a file without linking the commands"},
	"internal/redis/forward/redis":            {[]string{"internal/base/commandcodec", "cache", "internal/db/replication", "internal/base/valuecodec", "internal/redis/command", "internal/redis/forward", "internal/redis/keyspace", "internal/redis/wire"}, "it runs commands in the order, and knows no connection"},
	"internal/db/replication/transport":       {[]string{"internal/base/watchdog", "internal/base/valuecodec", "internal/db/replication/replica", "cache", "internal/storage/changelog", "internal/cluster/mesh", "internal/db/replication", "internal/base/sleep"}, "it alone knows both the order and the mesh"},
	"internal/base/commandcodec":              {[]string{"cache", "internal/storage/changelog", "internal/base/valuecodec"}, "it encodes commands, and runs none"},
	"internal/ops/health":                     {[]string{"internal/redis/setting", "internal/base/textfmt", "cache"}, "it reads the status of nodes, and knows no protocol"},
	"beacon":                                  {[]string{"internal/ops/sysinfo"}, "bytes on multicast, without knowing what they say"},
	"secret":                                  {[]string{"internal/base/password", "cache", "internal/cluster/netconn", "internal/base/sleep"}, "keys and certificates must not know what they protect"},
	"internal/cluster/discovery":              {[]string{"cache", "beacon", "internal/cluster/jcs", "secret", "internal/base/sleep"}, "members are found without knowing what links will do"},
	"internal/redis/resp":                     {[]string{"internal/redis/setting", "internal/base/valuecodec", "internal/transfer/profile", "internal/redis/resp/handover", "internal/transfer/archive/retention", "internal/transfer/archive", "internal/cluster/mesh/bus", "internal/redis/resp/outputlimit", "internal/storage/eviction", "internal/redis/acl", "internal/storage/vfs", "internal/db/shared", "internal/transfer/bulk", "internal/transfer/restore", "internal/transfer/migration", "internal/transfer/rdb", "internal/transfer/respclient", "internal/transfer/backup", "internal/db/replication", "internal/redis/forward/redis", "cache", "secret", "internal/regions/exact", "internal/cluster/netconn", "internal/cluster/rawsock", "internal/base/sleep", "internal/redis/command", "internal/redis/resp/eventloop", "internal/redis/forward", "internal/redis/keyspace", "internal/redis/script", "internal/redis/wire"}, "a connection reaches data only through commands and a session"},
	"internal/redis/command":                  {[]string{"internal/base/textfmt", "internal/transfer/rdb", "internal/transfer/rdb/export", "cache", "internal/storage/collection", "internal/redis/command/geo", "internal/redis/command/hll", "internal/cluster/jcs", "internal/redis/keyspace", "internal/redis/script", "internal/redis/wire"}, "a command knows its arguments, a session and a writer, and no region"},
	"internal/redis/keyspace":                 {[]string{"internal/base/sleep", "internal/db", "internal/storage/changelog", "internal/storage/eviction", "internal/base/commandcodec", "internal/base/valuecodec", "internal/db/cmdlock", "internal/db/replication", "cache", "fields", "internal/storage/collection", "internal/cluster/jcs", "internal/regions/region", "internal/storage/store", "internal/redis/wire"}, "it chooses the path to the data, and knows no command"},
	"internal/redis/forward":                  {[]string{"internal/redis/acl", "internal/storage/collection", "cache", "internal/base/valuecodec", "internal/redis/command", "internal/redis/keyspace", "internal/redis/wire"}, "it is handed a route and a transaction, so that it serves any mode"},
	"internal/redis/acl":                      {[]string{"internal/redis/command", "internal/redis/wire"}, "it decides on requests, and knows no connection"},
	"internal/transfer/backup":                {[]string{"internal/storage/vfs", "cache", "internal/transfer/rdb", "internal/redis/command", "internal/redis/keyspace"}, "it is handed images of regions, and knows no connection"},
	"internal/transfer/restore":               {[]string{"internal/transfer/archive", "cache", "internal/transfer/bulk", "internal/transfer/rdb", "internal/transfer/backup", "internal/redis/command", "internal/redis/keyspace", "internal/base/sleep"}, "it is handed a file and a node, and knows no connection"},
	"internal/transfer/bulk":                  {[]string{"cache", "internal/base/sleep"}, "holds and plans know neither regions nor links"},
	"internal/transfer/migration":             {[]string{"internal/transfer/rdb", "internal/transfer/respclient"}, "it is a client of both servers"},
	"internal/app/redisconf":                  {[]string{"internal/redis/setting", "cache", "internal/storage/eviction", "internal/redis/resp", "internal/redis/acl", "ccf", "internal/app/console", "internal/redis/command", "internal/redis/wire"}, "it says what a redis.conf means, and opens nothing"},
	"internal/transfer/profile":               {[]string{"cache", "internal/db/shared", "internal/redis/acl", "internal/redis/setting", "internal/transfer/rdb", "internal/transfer/respclient"}, "it changes settings and users only by commands"},
	"internal/transfer/rdb":                   {nil, "Redis's files exist without a cache"},
	"internal/transfer/respclient":            {nil, "a client knows no server"},
	"internal/transfer/importer":              {[]string{"internal/transfer/profile", "internal/redis/acl", "internal/redis/wire", "internal/transfer/restore", "cache", "internal/regions/exact", "internal/transfer/rdb", "internal/transfer/respclient", "internal/transfer/backup", "internal/redis/command", "internal/base/sleep"}, "it is a client of both servers, and has no node"},
	"test/transfer":                           {nil, "it has only tests"},
	"internal/redis/resp/eventloop":           {[]string{"internal/cluster/rawsock"}, "it knows descriptors, and no protocol"},
	"internal/redis/script":                   {[]string{"internal/redis/wire"}, "a script asks for commands and knows none"},
	"internal/redis/wire":                     {nil, "a codec knows no command"},
	"web":                                     {[]string{"internal/ops/sysinfo", "internal/ops/health", "cache", "secret", "internal/cluster/netconn", "internal/ops/history"}, "a listener is handed Do, Status and an authenticator and knows nothing else"},
	"internal/ops/doctor":                     {[]string{"internal/base/textfmt", "internal/ops/health", "internal/ops/sysinfo", "beacon", "ccf", "cache", "internal/base/sleep"}, "checks that need a protocol are lent to it by internal/app/cli/doctor"},
	"internal/app/console":                    {[]string{"internal/base/password", "internal/base/textfmt", "ccf", "web"}, "it prints errors of files and of requests, and knows no command"},
	"internal/app/ccffiles":                   {[]string{"ccf", "internal/app/console"}, "files are found without running or asking a service"},
	"internal/app/service":                    {[]string{"internal/storage/limits", "internal/db/membership", "internal/cluster/local", "internal/cluster/endpoints", "internal/redis/setting", "internal/db/shared", "internal/storage/store", "internal/app/service/fdstore", "internal/redis/resp/handover", "internal/base/textfmt", "internal/storage/persist", "internal/transfer/importer", "internal/storage/eviction", "internal/storage/vfs", "internal/redis/acl", "internal/base/sleep", "internal/app/service/databases", "internal/app/redisconf", "internal/cluster/invitation", "internal/transfer/backup", "internal/ops/sysinfo", "internal/cluster/rawsock", "internal/app/node", "internal/regions/exact", "cache", "ccf", "fields", "internal/app/ccffiles", "internal/app/console", "internal/ops/inspect", "internal/cluster/jcs", "internal/ops/health", "internal/redis/resp", "internal/redis/keyspace", "metrics", "secret", "web", "internal/storage/collection", "internal/ops/doctor"}, "a service runs without the command line that starts it"},
	"internal/app/cli":                        {[]string{"internal/db/backing", "internal/redis/setting", "internal/db/shared", "internal/base/password", "internal/base/sleep", "internal/base/textfmt", "internal/transfer/restore", "internal/transfer/archive/archiveclient", "internal/transfer/archive", "internal/ops/sysinfo", "internal/storage/vfs", "internal/app/redisconf", "internal/cluster/invitation", "internal/transfer/importer", "internal/transfer/rdb", "internal/transfer/respclient", "internal/transfer/backup", "cache", "ccf", "internal/app/ccffiles", "internal/app/cli/bench", "internal/app/cli/demo", "internal/app/cli/doctor", "internal/app/cli/preflight", "internal/storage/collection", "internal/app/console", "internal/ops/inspect", "internal/cluster/jcs", "internal/ops/health", "internal/app/service", "secret", "web", "internal/ops/history"}, "a command asks a running service by its socket; it has no node of its own"},
	"internal/app/cli/bench":                  {[]string{"internal/base/sleep", "cache", "internal/app/cli/loopback", "internal/app/console", "internal/ops/inspect", "internal/app/cli/bench/plot", "web"}, "it measures services from outside, as clients see them"},
	"internal/app/cli/demo":                   {[]string{"internal/ops/health", "cache", "internal/app/cli/loopback", "internal/app/console", "internal/ops/inspect", "internal/transfer/respclient", "internal/base/sleep", "web"}, "it shows only what users could do and see themselves"},
	"internal/app/cli/doctor":                 {[]string{"internal/base/sleep", "internal/storage/vfs", "internal/base/textfmt", "beacon", "cache", "ccf", "internal/app/ccffiles", "internal/app/cli/preflight", "internal/app/console", "internal/cluster/discovery", "internal/ops/doctor", "internal/ops/sysinfo", "internal/ops/inspect", "internal/cluster/jcs", "internal/ops/health", "secret", "web", "internal/ops/history"}, "it lends internal/ops/doctor the checks that need files, running services or a protocol"},
	"internal/app/cli/preflight":              {[]string{"internal/ops/sysinfo", "internal/app/redisconf", "cache", "ccf", "internal/app/ccffiles", "internal/app/console", "internal/ops/inspect", "internal/app/service", "secret", "web"}, "it takes the steps of a start, is handed the parser of flags, and prints nothing"},
	"internal/app/cli/loopback":               {[]string{"cache", "ccf/stock", "internal/app/console", "internal/ops/inspect", "internal/cluster/invitation", "internal/base/sleep", "secret", "web"}, "it runs the program as processes"},
	"internal/ops/inspect":                    {[]string{"internal/base/textfmt", "cache", "ccf", "internal/app/console", "internal/ops/health", "web"}, "it knows running services by their sockets alone, and neither their nodes nor the commands that print its reports"},
	"test/clients":                            {nil, "it has only tests"},
	"test/drivers":                            {nil, "it has only tests"},
	"test/acceptance":                         {nil, "it sees the program from outside"},
	"test/dashboard":                          {nil, "it has only tests"},
	"test/exact":                              {nil, "it has only tests"},
	"test/house":                              {nil, "it has only tests"},
	"test/doctor":                             {nil, "it has only tests"},
	"test/interop":                            {nil, "it has only tests"},
	"test/interop/jdk":                        {nil, "it only starts Java and Maven for tests"},
	"test/valkey":                             {nil, "it has only tests"},
	"lateraltest":                             {[]string{"cache", "ccf", "internal/testutil/memnet", "internal/testutil/memfs", "internal/storage/vfs"}, "it runs whole nodes and looks at them as their users do"},
	"httpsession":                             {[]string{"cache", "fields"}, "it is one more program that embeds a node"},
	"scsstore":                                {[]string{"cache"}, "it is one more program that embeds a node"},
	"test/api":                                {[]string{"", "cache", "ccf", "fields", "httpsession", "lateraltest", "metrics", "scsstore", "secret", "web"}, "it looks at what programs use"},
	"packaging":                               {nil, "it builds the program, and is no part of it"},
	"internal/testutil/lab":                   {nil, "test hosts run any program"},
	"internal/testutil/sim":                   {[]string{"internal/storage/limits", "internal/db/membership", "internal/cluster/local", "internal/testutil/valkeytest", "internal/db/backing", "internal/storage/store", "internal/storage/journal", "internal/regions/region", "internal/testutil/respconn", "cache", "ccf", "beacon", "fields", "internal/testutil/memnet", "internal/testutil/memfs", "internal/storage/vfs", "internal/storage/persist", "internal/storage/collection", "internal/app/node", "internal/db/replication", "internal/redis/resp", "internal/redis/keyspace", "internal/cluster/invitation", "internal/cluster/discovery", "internal/ops/health", "internal/db/replication/view"}, "it judges whole nodes by what their users see"},
	"internal/testutil/program":               {[]string{"internal/testutil/lab"}, "it is handed the program's main function"},
	"internal/app/service/databases":          {[]string{"cache", "ccf", "internal/regions/exact", "internal/app/node", "internal/redis/resp", "internal/transfer/backup", "internal/redis/keyspace"}, "it knows no flag, listener or metric"},
	"internal/testutil/memlimit":              {nil, "it knows control groups only"},
	"internal/testutil/cluster":               {[]string{"internal/storage/limits", "internal/db/membership", "internal/testutil/valkeytest", "internal/redis/resp/handover", "internal/storage/store", "beacon", "ccf", "internal/cluster/invitation", "internal/app/node", "internal/redis/resp", "internal/redis/keyspace", "internal/app/service/databases", "internal/testutil/memfs", "internal/testutil/memnet", "internal/testutil/respconn", "internal/storage/vfs"}, "it assembles hosts as the service does, without linking HTTP and metrics"},
	"internal/testutil/respconn":              {nil, "the client of the tests shares no code with the server"},
	"internal/testutil/oneserver":             {nil, "the model of Redis shares no code with the server"},
	"test/soak":                               {nil, "it has only tests"},
	"test/ci":                                 {nil, "it has only tests"},
	"internal/testutil/hostile":               {nil, "an attack is bytes"},
	"internal/testutil/memnet":                {[]string{"beacon", "internal/ops/sysinfo"}, "a twin of the network edges and nothing more"},
	"internal/ops/history":                    {[]string{"internal/base/textfmt", "internal/ops/health", "cache", "internal/base/sleep"}, "it is handed counters and links, and knows neither the node nor HTTP"},
	"internal/base/borrow":                    {nil, "every package may import it"},
	"internal/base/role":                      {nil, "every package may import it"},
	"internal/base/coherence":                 {nil, "every package may import it"},
	"internal/testutil/mutant":                {[]string{"internal/testutil/lab"}, "it builds and runs the tests of other packages"},
	"internal/testutil/release":               {[]string{"internal/testutil/lab"}, "released builds come from git, not from today's source"},
	"internal/testutil/replicationtest":       {[]string{"internal/storage/changelog", "internal/db/replication"}, "it is an order without a node"},
	"internal/testutil/auxtest":               {[]string{"cache"}, "it tests tiers by their interface"},
	"internal/testutil/resptest":              {[]string{"internal/testutil/respconn", "", "cache", "ccf", "internal/app/node", "internal/redis/command", "internal/redis/keyspace", "internal/redis/wire", "internal/testutil/memnet"}, "it runs commands without a connection"},
	"internal/testutil/redistest":             {[]string{"internal/testutil/lab"}, "it only starts redis-server"},
	"internal/testutil/hosttest":              {[]string{"internal/testutil/lab"}, "it only makes namespaces"},
	"test/released":                           {nil, "it has only tests"},
	"internal/app/cli/bench/plot":             {nil, "a picture is numbers and words"},

	"internal/regions/jcs/resolve":             {[]string{"cache", "internal/base/javakey", "internal/cluster/jcs", "internal/regions/jcs/link", "internal/regions/jcs/resolve/openxchange", "internal/regions/region"}, "it chooses keys, and changes nothing"},
	"internal/regions/jcs/resolve/openxchange": {[]string{"cache", "javaser", "internal/cluster/jcs"}, "a key is built without a node"},

	"internal/cluster/clock":              {[]string{}, "a clock is told the times of peers, and has no link"},
	"internal/cluster/local":              {[]string{"beacon", "cache", "ccf", "internal/cluster/clock", "internal/cluster/mesh", "internal/ops/sysinfo", "internal/storage/limits", "internal/storage/vfs"}, "every part of a node imports it, so it knows none of them"},
	"internal/storage/limits":             {[]string{"internal/base/sleep", "cache", "internal/storage/changelog", "internal/storage/store"}, "it is told what peers report, and has no link"},
	"internal/storage/snapshots":          {[]string{"cache", "internal/storage/changelog", "internal/storage/collection", "internal/storage/store"}, "an image is the same for every kind of region"},
	"internal/storage/remote/credentials": {[]string{"cache", "ccf", "internal/storage/remote", "secret"}, "both kinds of remote tier share it"},
	"internal/cluster/endpoints":          {[]string{"beacon", "cache", "ccf", "internal/base/sleep", "internal/cluster/discovery", "internal/cluster/local", "internal/cluster/mesh", "internal/cluster/netconn", "internal/cluster/rawsock", "internal/cluster/rotation", "internal/ops/sysinfo", "internal/storage/vfs", "secret"}, "it knows neither databases nor cache regions"},
	"internal/regions/jcs/javanodes":      {[]string{"beacon", "cache", "ccf", "internal/cluster/discovery", "internal/cluster/endpoints", "internal/cluster/jcs", "internal/regions/jcs/link"}, "it is handed the regions of one endpoint"},
	"internal/regions/cached":             {[]string{"cache", "ccf", "internal/cluster/clock", "internal/cluster/converge", "internal/cluster/endpoints", "internal/cluster/local", "internal/cluster/mesh", "internal/cluster/mesh/survey", "internal/regions/fetch", "internal/regions/jcs/javanodes", "internal/regions/jcs/link", "internal/regions/lease", "internal/regions/region", "internal/regions/repair", "internal/storage/collection", "internal/storage/disk", "internal/storage/snapshots", "internal/storage/journal", "internal/storage/remote", "internal/storage/remote/credentials", "internal/storage/store"}, "it calls a database only through its Owner"},
	"internal/regions/exact/groups":       {[]string{"internal/base/sleep", "cache", "ccf", "fields", "internal/cluster/endpoints", "internal/cluster/local", "internal/cluster/mesh", "internal/cluster/rawsock", "internal/ops/sysinfo", "internal/regions/cached", "internal/regions/exact", "internal/regions/exact/consensus", "internal/regions/exact/raftlog", "internal/regions/merge", "internal/regions/region", "internal/storage/collection", "internal/storage/snapshots", "internal/storage/store", "internal/storage/vfs", "internal/transfer/bulk"}, "it is handed its carriers, and knows no database"},
	"internal/db/membership":              {[]string{"cache", "ccf", "internal/base/sleep", "internal/cluster/endpoints", "internal/cluster/local", "internal/cluster/mesh", "internal/db/replication", "internal/db/shared", "internal/storage/vfs", "internal/transfer/archive", "internal/transfer/archive/flushed", "secret"}, "it knows hosts, and no key"},
	"internal/db/evictionflags":           {[]string{"cache", "internal/cluster/local", "internal/db/replication", "internal/db/replication/view", "internal/db/shared", "internal/storage/eviction"}, "it publishes settings, and applies none"},
	"internal/db/localdb":                 {[]string{"cache", "ccf", "internal/base/sleep", "internal/cluster/converge", "internal/cluster/endpoints", "internal/cluster/local", "internal/db", "internal/db/backing", "internal/db/replication", "internal/db/replication/commands", "internal/db/replication/splitbrain", "internal/db/replication/replica", "internal/storage/eviction", "internal/storage/snapshots", "internal/storage/journal", "internal/storage/limits", "internal/storage/persist", "internal/storage/store", "internal/storage/vfs", "internal/transfer/rdb/export"}, "it calls tiers of cache regions and merging peers only through a Mirror"},
	"internal/db/tieradmin":               {[]string{"cache", "ccf", "internal/base/sleep", "internal/cluster/local", "internal/db/backing", "internal/db/backing/masters", "internal/db/localdb", "internal/db/replication", "internal/db/shared", "internal/storage/remote", "internal/storage/remote/credentials", "internal/storage/store", "secret"}, "it is handed the databases of a host, and knows no client"},
	"internal/transfer/bulk/ingest":       {[]string{"cache", "internal/cluster/local", "internal/db", "internal/db/backing", "internal/db/replication", "internal/db/replication/commands", "internal/storage/changelog", "internal/storage/collection", "internal/storage/store", "internal/transfer/bulk", "internal/transfer/rdb", "internal/transfer/rdb/export"}, "it is handed regions, and reads no source"},

	"internal/testutil/cluster/process": {[]string{"internal/testutil/program", "cache", "internal/testutil/lab", "internal/testutil/respconn", "web"}, "it sees the program from outside"},
	"internal/testutil/program/lateral": {[]string{"internal/app/cli", "internal/testutil/program"}, "it is the program with another clock"},
}

// universal lists the packages that every package may import.
var universal = []string{"internal/base/borrow", "internal/base/coherence", "internal/base/invariant", "internal/base/role", "internal/base/textfmt"}

// never lists imports that shipped code of any package must not have.
var never = map[string]string{
	"testing/...":                   "test code must not ship",
	"lateral/internal/testutil/...": "test code must not ship",
	"math/rand":                     "math/rand/v2 needs no seeding and is faster",
	"log":                           "log/slog carries fields",
	"encoding/gob":                  "nothing from the network is ever instantiated",
	"golang.org/x/exp/...":          "what is not promised to stay is not built upon",
}

// excepted are imports that a package needs all the same.
var excepted = map[[2]string]string{
	{"scsstore", "encoding/gob"}: "scs encodes sessions by gob, in random order, and decodes what the store returns",
}

// socketless lists the packages that are tested without a socket, and must not need one.
var socketless = []string{"internal/redis/command", "internal/redis/keyspace", "internal/redis/forward"}

// daemon lists what the service of the program has and the library must not:
// a program that embeds a node has a registry of its own.
var daemon = map[string]string{
	"lateral/metrics":                     "the library offers Status; only the program has a registry",
	"github.com/prometheus/client_golang": "the library offers Status; only the program has a registry",
}

type pkg struct {
	ImportPath string
	Dir        string
	Imports    []string
}

var listing = sync.OnceValues(func() ([]byte, error) {
	return exec.Command("go", "list", "-tags=ci", "-json=ImportPath,Dir,Imports", "./...").Output()
})

func packages(t *testing.T) []pkg {
	out, err := listing()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	var all []pkg
	for d := json.NewDecoder(strings.NewReader(string(out))); d.More(); {
		var p pkg
		if err := d.Decode(&p); err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}
	return all
}

// dir is the directory of a package in the module; "" for the root.
func (p pkg) dir() string {
	return strings.TrimPrefix(strings.TrimPrefix(p.ImportPath, "lateral"), "/")
}

// within reports whether a path is one of the roots, or below one.
func within(path string, roots ...string) bool {
	return slices.ContainsFunc(roots, func(root string) bool { return path == root || strings.HasPrefix(path, root+"/") })
}

// TestDirection keeps the direction of imports: each package may be read, and
// tested, without those above it.
func TestDirection(t *testing.T) {
	inRoot(t)
	for _, p := range packages(t) {
		dir := p.dir()
		if dir == "" || within(dir, "cmd", "benchmarks", "examples") {
			continue
		}
		rule, ruled := importRules[dir]
		if !ruled {
			t.Errorf("package %s has no rule: say in test/house/house_test.go what it may import, and why no more", dir)
			continue
		}
		for _, imp := range p.Imports {
			if within(imp, "net", "syscall", "golang.org/x/sys") && slices.Contains(socketless, dir) {
				t.Errorf("%s imports %s, but must work without a socket", dir, imp)
			}
			other, own := strings.CutPrefix(imp, "lateral/")
			if own && !slices.Contains(universal, other) && !slices.Contains(rule.may, other) {
				t.Errorf("%s imports %s, but may import only %v of this module: %s", dir, other, rule.may, rule.why)
			}
		}
	}
}

// TestNodeOnlyAssembles complements its import rule, which cannot see a rule that needs no new import.
func TestNodeOnlyAssembles(t *testing.T) {
	const limit = 7500
	inRoot(t)
	lines := 0
	sources(t, func(path string, f *ast.File, fset *token.FileSet) {
		if within(filepath.ToSlash(path), "internal/app/node") && !strings.HasSuffix(path, "_test.go") {
			lines += fset.Position(f.End()).Line
		}
	})
	if lines == 0 || lines > limit {
		t.Errorf("internal/app/node has %d lines, and the limit is %d; move rules to db, regions or storage", lines, limit)
	}
}

// TestDatabasesAndRegionsAreApart follows imports through other packages too.
func TestDatabasesAndRegionsAreApart(t *testing.T) {
	inRoot(t)
	imports := map[string][]string{}
	for _, p := range packages(t) {
		imports[p.ImportPath] = p.Imports
	}
	for from, to := range map[string]string{"lateral/internal/db": "lateral/internal/regions", "lateral/internal/regions": "lateral/internal/db"} {
		var paths [][]string
		for path := range imports {
			if within(path, from) {
				paths = append(paths, []string{path})
			}
		}
		if len(paths) == 0 {
			t.Errorf("there is no package in %s", from)
		}
		for seen := map[string]bool{}; len(paths) > 0; paths = paths[1:] {
			for _, next := range imports[paths[0][len(paths[0])-1]] {
				path := append(slices.Clone(paths[0]), next)
				if within(next, to) {
					t.Errorf("%s knows %s: %s", from, to, strings.Join(path, " imports "))
				} else if !seen[next] {
					seen[next], paths = true, append(paths, path)
				}
			}
		}
	}
}

// TestForbiddenImports applies never to all code that ends up in a user's program.
func TestForbiddenImports(t *testing.T) {
	inRoot(t)
	for _, p := range packages(t) {
		if within(p.dir(), "benchmarks", "examples", "test", "lateraltest", "internal/testutil") {
			continue
		}
		for _, imp := range p.Imports {
			if excepted[[2]string{p.dir(), imp}] != "" {
				continue
			}
			for name, why := range never {
				tree, isTree := strings.CutSuffix(name, "/...")
				if imp == name || (isTree && within(imp, tree)) {
					t.Errorf("%s imports %s: %s", p.ImportPath, imp, why)
				}
			}
		}
	}
}

// TestDaemonOnly keeps what is the program's out of the library.
func TestDaemonOnly(t *testing.T) {
	inRoot(t)
	for _, p := range packages(t) {
		if p.ImportPath == "lateral/metrics" || p.ImportPath == "lateral/internal/app/service" || strings.HasPrefix(p.ImportPath, "lateral/cmd/") {
			continue
		}
		for _, imp := range p.Imports {
			for never, why := range daemon {
				if imp == never || strings.HasPrefix(imp, never+"/") {
					t.Errorf("%s imports %s: %s", p.ImportPath, imp, why)
				}
			}
		}
	}
}

var (
	parsed    sync.Map // by path
	positions = token.NewFileSet()
)

// sources offers every Go file of the module.
func sources(t *testing.T, visit func(path string, f *ast.File, fset *token.FileSet)) {
	err := filepath.WalkDir(".", func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() && strings.HasPrefix(d.Name(), ".") && path != "." {
			if d != nil && d.IsDir() {
				return filepath.SkipDir
			}
			return err
		}
		if d.IsDir() || !strings.HasSuffix(path, ".go") {
			return nil
		}
		f, ok := parsed.Load(path)
		if !ok {
			if f, err = parser.ParseFile(positions, path, nil, parser.ParseComments|parser.SkipObjectResolution); err != nil {
				return err
			}
			parsed.Store(path, f)
		}
		visit(path, f.(*ast.File), positions)
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// TestSourceFiles keeps what a newcomer relies on: every file carries its licence in
// one line, files are short enough to be read, functions fit a screen or two, and
// nothing runs because a package was imported.
func TestSourceFiles(t *testing.T) {
	inRoot(t)
	sources(t, func(path string, f *ast.File, fset *token.FileSet) {
		if len(f.Comments) == 0 || !strings.Contains(f.Comments[0].Text(), "SPDX-License-Identifier: Apache-2.0") &&
			!strings.Contains(f.Comments[0].List[0].Text, "SPDX-License-Identifier: Apache-2.0") {
			t.Errorf("%s: the first comment is not the SPDX line", path)
		}
		if n := fset.Position(f.End()).Line; n > 700 {
			t.Errorf("%s: %d lines; the limit is 700, the aim 400", path, n)
		}
		if strings.HasSuffix(path, "_test.go") {
			return
		}
		for _, d := range f.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok {
				continue
			}
			if fn.Recv == nil && fn.Name.Name == "init" {
				t.Errorf("%s: init runs in every program that imports the package: do it where it is needed", path)
			}
			if n := fset.Position(fn.End()).Line - fset.Position(fn.Pos()).Line; n > 90 {
				t.Errorf("%s: %s has %d lines; a function fits a screen", path, fn.Name.Name, n)
			}
		}
	})
}

// TestPackageComments requires a comment for each package.
func TestPackageComments(t *testing.T) {
	inRoot(t)
	documented := map[string]bool{}
	sources(t, func(path string, f *ast.File, _ *token.FileSet) {
		dir := filepath.Dir(path)
		if !strings.HasSuffix(path, "_test.go") {
			documented[dir] = documented[dir] || f.Doc != nil
		}
	})
	for dir, ok := range documented {
		if !ok {
			t.Errorf("%s: no package comment", dir)
		}
	}
}

// TestSwitches keeps the environment variables of tests few and documented. What concerns
// one package is a flag of its tests.
func TestSwitches(t *testing.T) {
	inRoot(t)
	guide, err := os.ReadFile("CONTRIBUTING.md")
	if err != nil {
		t.Fatal(err)
	}
	variable := regexp.MustCompile(`LATERAL_[A-Z_]+`)
	ofProduct := []string{"LATERAL_RUNTIME_DIR", "LATERAL_FLAGS", "LATERAL_STAGE", "LATERAL_ARCH", "LATERAL_VERSION",
		"LATERAL_JOIN", "LATERAL_LIGHT", "LATERAL_BIND", "LATERAL_REQUIREPASS", "LATERAL_PORT", "LATERAL_HTTP", "LATERAL_MAXMEMORY"}
	known := slices.Concat(ofProduct, variable.FindAllString(string(guide), -1), []string{lab.Child})
	sources(t, func(path string, f *ast.File, _ *token.FileSet) {
		isTest := strings.HasSuffix(path, "_test.go") || within(filepath.ToSlash(path), "internal/testutil", "test")
		if !isTest {
			return
		}
		for node := range ast.Preorder(f) {
			literal, ok := node.(*ast.BasicLit)
			if !ok {
				continue
			}
			for _, name := range variable.FindAllString(literal.Value, -1) {
				if !slices.Contains(known, name) {
					t.Errorf("%s: %s is no switch that CONTRIBUTING.md lists; use one of those, or a flag", path, name)
				}
			}
		}
	})
}
