// SPDX-License-Identifier: Apache-2.0

package mutant

// Versions, removals and lifetimes.
const (
	// A clock advances beyond the stamps that it observes.
	ClockFollowsStamps Rule = "ClockFollowsStamps"
	// The removal of many keys leaves a range tombstone.
	RemovalLeavesRangeTombstone Rule = "RemovalLeavesRangeTombstone"
	// A version that a range tombstone covers is not admitted.
	RangeTombstoneRefusesOlder Rule = "RangeTombstoneRefusesOlder"
	// A full replicated region keeps the elements with the largest stamps.
	BoundKeepsLargestStamps Rule = "BoundKeepsLargestStamps"
	// Tombstones do not count towards the bound on elements.
	TombstonesHaveOwnBound Rule = "TombstonesHaveOwnBound"
	// A later lifetime does not carry its value over a newer value.
	LifetimeCarriesNoValue Rule = "LifetimeCarriesNoValue"
	// Of two lifetimes of a key, the one that was set later counts.
	LaterLifetimeWins Rule = "LaterLifetimeWins"
	// Of two writes of the same instant, each keeps its own lifetime.
	SimultaneousWritesKeepLifetimes Rule = "SimultaneousWritesKeepLifetimes"
	// An element that expired while other peers were awaited is a miss.
	FetchedElementIsUnexpired Rule = "FetchedElementIsUnexpired"
	// A value that replaces a collection voids all lifetimes that were set before.
	ReplacementVoidsLifetimes Rule = "ReplacementVoidsLifetimes"
	// The expiry of a collection gives way to a lifetime that was set later.
	ProlongedCollectionOutlivesExpiry Rule = "ProlongedCollectionOutlivesExpiry"
	// A conditional put fails on a conflict, so a lock is taken only where none is held.
	PutChecksCondition Rule = "PutChecksCondition"
	// A conditional removal, such as the release of a lock, takes only the version that was read.
	RemovalChecksCondition Rule = "RemovalChecksCondition"
)

// Eviction and the memory limit.
const (
	// At its bounds a region evicts the elements with a lifetime first.
	BoundEvictsVolatileFirst Rule = "BoundEvictsVolatileFirst"
	// The memory limit evicts caches before sessions.
	CachesAreEvictedBeforeSessions Rule = "CachesAreEvictedBeforeSessions"
	// Reads are sent to the peers, so that none of them evicts what is in use.
	ReadsReachEvictingPeer Rule = "ReadsReachEvictingPeer"
	// Reads from before memory was half full reach the peers, too.
	EarlyReadsCount Rule = "EarlyReadsCount"
	// A flood into one region does not evict from the smallest ones.
	SmallRegionsAreSpared Rule = "SmallRegionsAreSpared"
	// What one node evicts for its limit, its peers evict too.
	EvictionReachesPeers Rule = "EvictionReachesPeers"
	// A peer's eviction takes no element that was written, made permanent or read without its knowledge.
	EvictionSparesNewerUse Rule = "EvictionSparesNewerUse"
	// Writes are refused while a smaller peer can evict nothing.
	FullPeerStopsWrites Rule = "FullPeerStopsWrites"
	// A node that can evict nothing takes only so much more from its peers.
	FullNodeRefusesPeers Rule = "FullNodeRefusesPeers"
)

// Changes of settings.
const (
	// A node that starts alone beside rejected members of its cluster is not ready.
	RejectedNodeIsNotReady Rule = "RejectedNodeIsNotReady"
	// While a region is exact on some nodes only, the nodes with the new mode refuse their clients.
	OneModeIsServed Rule = "OneModeIsServed"
	// A change to or from Mode=exact takes the region's contents along.
	ModeChangeCarriesContents Rule = "ModeChangeCarriesContents"
	// An import does not begin in an exact region that clients have written to.
	ImportSparesRegionInUse Rule = "ImportSparesRegionInUse"
)

// Collections and hashes.
const (
	// Of two changes of a member, the later one counts.
	LaterMemberChangeWins Rule = "LaterMemberChangeWins"
	// A removed member leaves a tombstone.
	RemovedMemberLeavesTombstone Rule = "RemovedMemberLeavesTombstone"
	// The removal of a key takes the older members of a newer collection.
	KeyRemovalCutsOlderMembers Rule = "KeyRemovalCutsOlderMembers"
	// A sync sends a collection in both directions, whatever its stamps.
	CollectionsSyncBothWays Rule = "CollectionsSyncBothWays"
	// The removal of a hash takes the fields that were written without knowledge of it.
	HashRemovalTakesConcurrentFields Rule = "HashRemovalTakesConcurrentFields"
)

// Links, syncs and acknowledgements.
const (
	// Two nodes sync when they first meet.
	SyncAtFirstMeeting Rule = "SyncAtFirstMeeting"
	// A node syncs after a gap in a peer's log.
	SyncAfterGap Rule = "SyncAfterGap"
	// Linked nodes sync periodically.
	PeriodicSync Rule = "PeriodicSync"
	// A new link resumes after the last change that the peer has read.
	LinkResumesAtPeerPosition Rule = "LinkResumesAtPeerPosition"
	// A node skips the changes that it has already received.
	ReceiverSkipsDuplicates Rule = "ReceiverSkipsDuplicates"
	// A put waits for the acknowledgements that it asks for.
	PutWaitsForAcks Rule = "PutWaitsForAcks"
	// A change that travels ahead of the log is applied before it is acknowledged.
	PriorityChangesAreApplied Rule = "PriorityChangesAreApplied"
	// A call of the library or the HTTP API waits until its region is loaded.
	CallsWaitForLoad Rule = "CallsWaitForLoad"
	// A loaded region answers only when the peers have confirmed that their writes wait for it.
	LoadedNodeAsksPeers Rule = "LoadedNodeAsksPeers"
	// A node that writes go on without holds its clients back.
	ExcludedNodeHoldsClients Rule = "ExcludedNodeHoldsClients"
	// A node that has stood still answers only when its peers have confirmed that it has caught up.
	PausedNodeAsksPeers Rule = "PausedNodeAsksPeers"
	// Only a peer whose link is prompt and has not broken lately shows that a host is healthy.
	OnlySoundLinksVouch Rule = "OnlySoundLinksVouch"
	// A node that loads waits for a listed address that may be a Java node's or a busy member's.
	LoadAwaitsSilentAddress Rule = "LoadAwaitsSilentAddress"
	// A dial that was refused before a member's last link does not show that the member has ended.
	RefusalIsNewerThanLink Rule = "RefusalIsNewerThanLink"
	// A node that stops also hands over what it has received from others.
	StopHandsOverReceived Rule = "StopHandsOverReceived"
	// A member passes changes on between two that cannot talk.
	ThirdMemberRelays Rule = "ThirdMemberRelays"
	// An acknowledgement does not cover the changes that were lost in a gap.
	AckExcludesGap Rule = "AckExcludesGap"
	// An acknowledgement covers only the changes that the peer has applied.
	AckCoversOnlyApplied Rule = "AckCoversOnlyApplied"
	// Another node at the address of a peer does not prove that the peer has ended.
	AddressIsNoIdentity Rule = "AddressIsNoIdentity"
)

// Invalidated regions.
const (
	// A gap in a peer's log empties the invalidated regions.
	GapEmptiesInvalidated Rule = "GapEmptiesInvalidated"
	// A peer that is gone without a goodbye counts as a gap.
	SilentExitEmptiesInvalidated Rule = "SilentExitEmptiesInvalidated"
	// A goodbye with changes that were not sent counts as a gap.
	UnsentChangesEmptyInvalidated Rule = "UnsentChangesEmptyInvalidated"
	// A fill is dropped if its key was invalidated after the ticket was issued.
	FillNeedsTicket Rule = "FillNeedsTicket"
	// A peer's answer is kept only if the key's last invalidation is a quiet time ago.
	PeerFillNeedsQuietTime Rule = "PeerFillNeedsQuietTime"
	// Memory is bypassed once a link has been down for StaleMax.
	OutageBypassesMemory Rule = "OutageBypassesMemory"
)

// Strict regions.
const (
	// A strict region is served from memory only under a lease.
	StrictReadNeedsLease Rule = "StrictReadNeedsLease"
	// A removal waits until no node serves what it removed.
	StrictRemovalWaitsForPeers Rule = "StrictRemovalWaitsForPeers"
	// All nodes keep a key out of memory while its source changes.
	StrictKeyIsHeldEverywhere Rule = "StrictKeyIsHeldEverywhere"
	// A lease is needed from each node that the peers count as a member.
	StrictCountsMembersOfPeers Rule = "StrictCountsMembersOfPeers"
	// A lease is granted only after the set of members was sent.
	LeaseFollowsMemberSet Rule = "LeaseFollowsMemberSet"
	// Memory is emptied for a member whose end is known from a peer.
	EndedMemberEmptiesMemory Rule = "EndedMemberEmptiesMemory"
)

// Sessions.
const (
	// A vote for one taker of a value excludes the others.
	VoteBinds Rule = "VoteBinds"
	// A taker needs more than half of all votes.
	TakeNeedsMajority Rule = "TakeNeedsMajority"
	// A node that stops hands its sessions over.
	StopHandsOverSessions Rule = "StopHandsOverSessions"
	// A miss in a session region asks the peers.
	SessionMissAsksPeers Rule = "SessionMissAsksPeers"
)

// Disks.
const (
	// A disk is notified of each removal.
	DiskGetsEveryRemoval Rule = "DiskGetsEveryRemoval"
	// An evicted element goes to the disk, whatever has left memory before it.
	EvictedVersionIsSpooled Rule = "EvictedVersionIsSpooled"
	// A version that arrives after its successor has expired does not go to the disk.
	LateVersionIsNotSpooled Rule = "LateVersionIsNotSpooled"
	// A write that depends on an element outside memory fails if the key has changed since the read.
	WriteChecksGeneration Rule = "WriteChecksGeneration"
	// A peer's change of a collection that is only on disk is merged with that.
	ChangeMergesWithDiskCopy Rule = "ChangeMergesWithDiskCopy"
	// A command reads a key from the tiers if it has left memory since the command was prepared.
	CommandRereadsTiers Rule = "CommandRereadsTiers"
	// The disk of a node that was not the last of its cluster is not trusted.
	OnlyLastDiskIsTrusted Rule = "OnlyLastDiskIsTrusted"
	// What was restored from disk is dropped if a peer has forgotten later removals.
	ForgottenRemovalsDropRestored Rule = "ForgottenRemovalsDropRestored"
)

// Remote tiers.
const (
	// Versions of a collection that different nodes wrote are merged by member.
	RemoteTierMergesMembers Rule = "RemoteTierMergesMembers"
	// A removal that a new collection replaces in the queue still ends the older members.
	QueuedRemovalEndsMembers Rule = "QueuedRemovalEndsMembers"
)

// The deletion of tombstones.
const (
	// A tombstone is deleted only when every member is known to have it.
	TombstoneWaitsForAllMembers Rule = "TombstoneWaitsForAllMembers"
	// After a gap the frontier stands still until a sync.
	GapFreezesFrontier Rule = "GapFreezesFrontier"
	// A member that has ended counts until the others have compared what they have of it.
	EndedMemberCountsUntilSynced Rule = "EndedMemberCountsUntilSynced"
	// A member without a link still counts.
	SilentMemberCounts Rule = "SilentMemberCounts"
	// The time up to which everything is replicated refers to the current members.
	EverywhereMeansCurrentMembers Rule = "EverywhereMeansCurrentMembers"
	// A peer's frontier counts only if its set of members includes all of this node's.
	FrontierNeedsAllMembers Rule = "FrontierNeedsAllMembers"
	// A removal holds even if its tombstone was evicted.
	EvictedTombstoneHolds Rule = "EvictedTombstoneHolds"
	// An element that a node never had is admitted even if tombstones were evicted.
	UnseenElementIsAdmitted Rule = "UnseenElementIsAdmitted"
)

// Raft: requests.
const (
	// A batch is executed only when the whole log is applied.
	BatchSeesWholeLog Rule = "BatchSeesWholeLog"
	// A request is executed only in the term in which it was sent.
	RequestIsBoundToTerm Rule = "RequestIsBoundToTerm"
	// Each attempt of a request has its own number.
	AttemptHasOwnNumber Rule = "AttemptHasOwnNumber"
	// Reads are answered only when their batch is committed.
	ReadsWaitForCommit Rule = "ReadsWaitForCommit"
	// The replies of writes are in the log.
	WriteRepliesAreLogged Rule = "WriteRepliesAreLogged"
	// Requests are sent only in a term of which an entry is applied.
	RequestsWaitForAppliedTerm Rule = "RequestsWaitForAppliedTerm"
	// Two working groups that meet accept no requests.
	RivalGroupsStop Rule = "RivalGroupsStop"
	// A request that was sent fails as in doubt, never as refused.
	SentRequestIsNeverRefused Rule = "SentRequestIsNeverRefused"
	// Only a group's first leader reads a wall clock.
	OnlyFirstLeaderReadsWallClock Rule = "OnlyFirstLeaderReadsWallClock"
	// Unanswered requests are repeated after a failover.
	FailoverRepeatsRequests Rule = "FailoverRepeatsRequests"
	// A member that is sent a snapshot fails its sent requests as in doubt.
	SnapshotLeavesRequestsInDoubt Rule = "SnapshotLeavesRequestsInDoubt"
)

// Raft: messages.
const (
	// An append announces its own commit only among at most three voters.
	EarlyCommitNeedsThreeVoters Rule = "EarlyCommitNeedsThreeVoters"
	// An append announces its own commit only to voters.
	EarlyCommitGoesToVoters Rule = "EarlyCommitGoesToVoters"
	// Only appends of the same term are joined.
	AppendsJoinWithinTerm Rule = "AppendsJoinWithinTerm"
	// Appends with a gap between them are not joined.
	AppendsJoinWithoutGap Rule = "AppendsJoinWithoutGap"
	// Joining appends does not write into Raft's log.
	JoiningLeavesLogAlone Rule = "JoiningLeavesLogAlone"
	// The parts of a snapshot are loaded once each, in their order.
	SnapshotPartsInOrder Rule = "SnapshotPartsInOrder"
	// The leader keeps the entries that follow a snapshot until its receiver has them.
	LogIsKeptForJoiner Rule = "LogIsKeptForJoiner"
	// A member that lags sends no requests.
	LaggingMemberHoldsRequests Rule = "LaggingMemberHoldsRequests"
	// The parts of a snapshot that were lost are sent again.
	LostSnapshotIsResent Rule = "LostSnapshotIsResent"
	// Members learn of commits from each other while there is no leader.
	CommitsSpreadWithoutLeader Rule = "CommitsSpreadWithoutLeader"
)

// Raft: founding, recovery and voters.
const (
	// A member with data never abandons its group.
	DataIsNeverAbandoned Rule = "DataIsNeverAbandoned"
	// A group without data and without a leader is abandoned.
	EmptyGroupIsAbandoned Rule = "EmptyGroupIsAbandoned"
	// Founding needs all founders, not a majority of them.
	FoundingNeedsAllFounders Rule = "FoundingNeedsAllFounders"
	// No group is founded while a linked process may be in one.
	NoFoundingBesideMember Rule = "NoFoundingBesideMember"
	// No group is founded while a known process has no link.
	NoFoundingBesideUnlinked Rule = "NoFoundingBesideUnlinked"
	// Founding waits for the members from before a restart.
	FoundingWaitsForFormerMembers Rule = "FoundingWaitsForFormerMembers"
	// Two processes on one host found no group unless Founders says so.
	OneHostFoundsNoPair Rule = "OneHostFoundsNoPair"
	// Two processes found a group only if they can record its members.
	PairNeedsRecord Rule = "PairNeedsRecord"
	// All founders must have announced the same set of founders.
	FoundersAgreeOnSet Rule = "FoundersAgreeOnSet"
	// A name is dropped from the record only while the group works.
	OnlyWorkingGroupForgets Rule = "OnlyWorkingGroupForgets"
	// No name is dropped from the record while a member's name is unknown.
	UnknownMemberIsNotForgotten Rule = "UnknownMemberIsNotForgotten"
	// Members that have left are dropped from the record.
	DepartedMembersAreForgotten Rule = "DepartedMembersAreForgotten"
	// A member that drops its state takes a new id.
	EmptiedMemberGetsNewID Rule = "EmptiedMemberGetsNewID"
	// Recovery applies the entries that are not known to be committed.
	RecoveryKeepsLogTail Rule = "RecoveryKeepsLogTail"
	// Only a group that has never written gives way to another.
	WrittenGroupNeverGivesWay Rule = "WrittenGroupNeverGivesWay"
	// Forgetting a voter recovers a group only if it had two.
	ForgetRecoversPairsOnly Rule = "ForgetRecoversPairsOnly"
	// A write to the files of a Raft member returns after its sync.
	RaftLogIsSynced Rule = "RaftLogIsSynced"
	// What a killed process has left in its Raft log is synced before it is relied on.
	RaftLogIsSyncedWhenOpened Rule = "RaftLogIsSyncedWhenOpened"
	// A bad record that others follow is damage.
	RaftLogDamageIsNoTornTail Rule = "RaftLogDamageIsNoTornTail"
	// Acknowledgements and votes are sent when what they promise is durable.
	MessagesWaitForTheDisk Rule = "MessagesWaitForTheDisk"
	// A new term or vote is written to the disk.
	VotesAreDurable Rule = "VotesAreDurable"
	// A leader with a disk does not announce a commit with the append.
	EarlyCommitNeedsNoDisk Rule = "EarlyCommitNeedsNoDisk"
	// The clock of a group counts the time for which all members were stopped.
	DowntimeCounts Rule = "DowntimeCounts"
	// A member with damaged files does not resume their id.
	DamagedMemberGetsNewID Rule = "DamagedMemberGetsNewID"
	// A leader with a full or slow disk passes the leadership on.
	LeaderWithBadDiskHandsOver Rule = "LeaderWithBadDiskHandsOver"
	// A process does not get a seat with files that are older than a member has seen them.
	OutdatedCopyIsRefused Rule = "OutdatedCopyIsRefused"
	// A member accepts no second process for a seat while the holder is reachable.
	SeatHasOneHolder Rule = "SeatHasOneHolder"
	// Of two processes with one seat, one becomes a new member.
	CopyYieldsToOriginal Rule = "CopyYieldsToOriginal"
	// Files from another place get their seat only if that leaves the holder no majority.
	MovedMemberExcludesHolder Rule = "MovedMemberExcludesHolder"
	// Members with disks that stop together are not removed.
	JointStopKeepsVoters Rule = "JointStopKeepsVoters"
	// One of two voters goes on when the next process of the other reports its end.
	SuccessorHealsPair Rule = "SuccessorHealsPair"
	// It does not if the other may have had a majority without it.
	ReplacedSurvivorWaits Rule = "ReplacedSurvivorWaits"
	// A dead voter is removed when it is forgotten, and before one that leaves.
	DeadVotersGoFirst Rule = "DeadVotersGoFirst"
	// A live voter is removed only if a majority of the others has just answered.
	RemainingVotersHaveAnswered Rule = "RemainingVotersHaveAnswered"
	// A learner that leaves waits for its removal, as it may be promoted meanwhile.
	LearnerLeavesOnceRemoved Rule = "LearnerLeavesOnceRemoved"
	// A member that leaves waits for as long as its successor makes progress.
	LeaverWaitsForProgress Rule = "LeaverWaitsForProgress"
	// A member that leaves first waits for the answers to its requests.
	LeaverAwaitsItsAnswers Rule = "LeaverAwaitsItsAnswers"
	// A member whose vote is wanted is ready only once it votes.
	ReadyMemberVotes Rule = "ReadyMemberVotes"
	// A new member catches up before it votes.
	NewcomerLearnsBeforeVoting Rule = "NewcomerLearnsBeforeVoting"
	// Voters are chosen on different hosts where possible.
	VotersSpreadOverHosts Rule = "VotersSpreadOverHosts"
)

// RESP clients.
const (
	// A command waits until the regions that it uses are loaded.
	CommandWaitsForLoad Rule = "CommandWaitsForLoad"
	// Clients clear their caches when a region is no longer loaded.
	UnloadedRegionClearsClientCaches Rule = "UnloadedRegionClearsClientCaches"
	// A stop answers the commands that it has carried out.
	StopDeliversReplies Rule = "StopDeliversReplies"
	// A blocking pop that may have taken an item is not tried again.
	PopInDoubtIsNotRepeated Rule = "PopInDoubtIsNotRepeated"
)

// Raft: witnesses.
const (
	// A witness keeps the entries that a lagging voter needs.
	WitnessKeepsEntriesForVoter Rule = "WitnessKeepsEntriesForVoter"
	// The snapshot for a witness has no state.
	WitnessGetsNoState Rule = "WitnessGetsNoState"
	// A witness leaves its group when no copy of the data is left.
	WitnessOutlivesNoGroup Rule = "WitnessOutlivesNoGroup"
	// A witness stays while an unreachable member may have a copy.
	WitnessWaitsForCutOffCopies Rule = "WitnessWaitsForCutOffCopies"
	// A leading witness that cannot commit hands the leadership over.
	StuckWitnessHandsOver Rule = "StuckWitnessHandsOver"
	// At most one witness votes, and it is chosen last.
	OneWitnessVotes Rule = "OneWitnessVotes"
)

// Ordered regions.
const (
	// The changes of a transaction are applied together, or not at all.
	GroupIsAppliedWhole Rule = "GroupIsAppliedWhole"
	// A comparison after a gap also exchanges the collections that are written meanwhile.
	RepairIncludesBusyCollections Rule = "RepairIncludesBusyCollections"
	// A request is not sent again if its changes have survived the primary.
	RequestRunsOnce Rule = "RequestRunsOnce"
)

// Regions that are kept in files.
const (
	// A block of the log is synced.
	LogIsSynced Rule = "LogIsSynced"
	// A key that has left memory does not come back from the log.
	JournalHasEvictions Rule = "JournalHasEvictions"
	// A restored node waits for the members that may have newer files.
	RestoredNodeAwaitsMembers Rule = "RestoredNodeAwaitsMembers"
	// What a peer has restored is refused if it was removed here.
	RestoredRemovalIsDenied Rule = "RestoredRemovalIsDenied"
	// That holds for each member of a collection.
	DenialTakesMembers Rule = "DenialTakesMembers"
	// An element that has expired here, and was prolonged at the peer, is not refused.
	DenialSparesProlonged Rule = "DenialSparesProlonged"
	// A node that is filled by a peer refuses what that has removed.
	CoverageIsInherited Rule = "CoverageIsInherited"
	// Changes after a gap do not count as all changes up to them.
	CoverageEndsAtGap Rule = "CoverageEndsAtGap"
	// A node with files does not count as had what a small peer without files has evicted.
	SmallPeerPassesNoCoverage Rule = "SmallPeerPassesNoCoverage"
	// Such a peer is no running cluster, beside which a restored node would not wait.
	SmallPeerEndsNoWait Rule = "SmallPeerEndsNoWait"
	// A restored node also waits for the members that only its peers know.
	PeersNameLackingMembers Rule = "PeersNameLackingMembers"
	// A node that returns to a running cluster drops the changes that had not reached it.
	RunningClusterIsTheTruth Rule = "RunningClusterIsTheTruth"
)
