/** What each error code means and what to do. The reference is generated from it, and no bundle contains it. */
import type { ErrorCode } from "../../shared/api/errors.ts";

type Remedy = readonly [codes: readonly ErrorCode[], text: string];

export const REMEDIES: Readonly<Record<string, readonly Remedy[]>> = {
  "Arguments and limits": [
    [
      ["invalidArgument"],
      "An argument or an option is wrong. Correct the call as the message says.",
    ],
    [
      ["invalidValue"],
      "A codec or a schema has rejected a value. The `issues` of the `ValueError` say which part to correct.",
    ],
    [
      ["invalidState"],
      "The object can't be used at this point, for example outside the request that created it. Correct the program as the message says.",
    ],
    [
      ["limitExceeded"],
      "The call exceeds the limit that the message names. Do less at once, or raise that limit.",
    ],
    [
      ["rateLimited"],
      "This caller has sent too many requests, bytes or sign-ins. Wait a second or more, and try again.",
    ],
    [
      ["unsupported"],
      "This server or release doesn't offer the call. Finish the upgrade, or use what the message suggests.",
    ],
    [
      ["emptyKey"],
      "The key is empty. Pass at least one byte. The TypeScript client reports this as `invalidArgument`.",
    ],
    [
      ["requestTooLarge"],
      "The request exceeds the size limit. Write smaller values, or fewer at once.",
    ],
    [
      ["responseTooLarge"],
      "The result exceeds the size limit. Read it in pages, with `listPage` or `entries`.",
    ],
    [
      ["requestTooManyRequests"],
      "The store is overloaded. Try again later, with fewer calls in flight.",
    ],
    [
      ["noSpace"],
      "The store is full. Delete keys. Unless the store is serverless, then compact it and disarm the alarm.",
    ],
    [
      ["quotaExceeded"],
      "A prefix has used up its quota. Delete keys below it, or raise the quota.",
    ],
    [["tooManyQuotas"], "The store has the most quotas that it can have. Delete one first."],
    [
      ["planExhausted"],
      "The free plan's writes of the day are used up. Wait until 00:00 UTC, or upgrade the plan.",
    ],
  ],
  "Keys and transactions": [
    [["keyExists"], "`create` has found the key. Choose another key, or overwrite it with `put`."],
    [
      ["keyChanged"],
      "The key was changed or deleted after you read it. Read it again, or use `update`.",
    ],
    [
      ["keyNotFound"],
      "A put that keeps the lease or the value needs an existing key. Create the key first.",
    ],
    [
      ["valueProvided", "leaseProvided"],
      "A put both sets and keeps its value or its lease. Remove one of the two options.",
    ],
    [["tooManyOps"], "The transaction has too many operations. Split it."],
    [
      ["duplicateKey"],
      "The transaction writes a key twice. Write it once, or use `atomically`, which merges writes.",
    ],
    [
      ["tooManyConflicts"],
      "Other writes kept conflicting, and nothing was written. Try again, or move the transaction into a function.",
    ],
    [
      ["contended"],
      "Others kept changing what the call needs, such as a collection's indexes. Try again later.",
    ],
    [
      ["notAwaited"],
      "A transaction's work went on after it had returned or timed out. Await every read and write in it.",
    ],
    [
      ["compacted"],
      "The revision is no longer kept. Read the current state, and continue from its revision.",
    ],
    [
      ["futureRev"],
      "The store has not reached the revision. Check that the revision comes from this store.",
    ],
    [
      ["invalidSortOption", "rangeStreamSort", "rangeStreamFilter"],
      "The read doesn't support this order or filter. Remove it, or use a plain range request.",
    ],
    [
      ["notANumber", "notU64"],
      "The key holds something other than a counter. Use another key, or overwrite this one with a number.",
    ],
    [["sumTooLarge"], "The sum needs more than 64 bits, and nothing was added. Reset the counter."],
    [
      ["sumNeedsBigint"],
      "The increment was applied, so don't repeat it. Its sum exceeds 2^53: pass a bigint from now on.",
    ],
    [
      ["writeResponseTooLarge"],
      "The write was applied, so don't repeat it. Read what you need in a separate call.",
    ],
    [
      ["writeForgotten"],
      "The store no longer knows whether it applied this retried write. Read the key before you write again.",
    ],
    [
      ["writeUnsettled"],
      "It is unknown whether the write was applied. Read the key before you write again.",
    ],
    [
      ["writeOvertaken"],
      "A later write of this client was applied first, and this one was dropped. Repeat it if you still want it.",
    ],
    [
      ["writeOutOfOrder"],
      "The write arrived before its predecessor. The client sends it again by itself.",
    ],
    [
      ["earlierWriteFailed"],
      "An earlier write on this connection has failed, so this one was not sent. Try again.",
    ],
    [
      ["writeKeyReused"],
      "The idempotency key belongs to another write. Use a new key for each write.",
    ],
  ],
  "Watches and live views": [
    [
      ["watchEnded"],
      "The store has ended or refused the watch. Remove the cause that the message names, and watch again.",
    ],
    [
      ["watchInterrupted"],
      "The watch has lost its source. The client resumes by itself. Over HTTP, resume after the last event.",
    ],
    [["watchCanceled"], "The watch was cancelled. Start another one if you still need it."],
    [["watchRangeEmpty"], "The range ends before it begins. Correct its bounds."],
    [
      ["watchIdTaken"],
      "The stream already has a watch with this ID. Let the server choose the ID.",
    ],
    [
      ["readerTooSlow"],
      "The reader has fallen too far behind. Resume after the last event, and read faster.",
    ],
    [
      ["storeRewound"],
      "The store's revision went back, as after a restore. Read the keys again, and start a new watch.",
    ],
  ],
  "Leases, locks and jobs": [
    [
      ["leaseNotFound"],
      "The lease has expired or was revoked. Grant another one, and write its keys again.",
    ],
    [["leaseExist"], "A lease has this ID already. Let the store choose the ID."],
    [
      ["leaseTtlTooLarge", "ttlInvalid"],
      "The TTL is out of range. Pass whole seconds, from 1 on, or leave it out for a key that never expires. The TypeScript client reports a key's TTL below 1 as `invalidArgument`.",
    ],
    [["leaseRevoked"], "This program has revoked the lease. Stop the work that depends on it."],
    [
      ["lockHeld"],
      "Somebody else has closed the barrier. Wait for it, or skip the work. For a lock, `tryLock` returns undefined instead.",
    ],
    [
      ["lockReentered"],
      "This session already holds or awaits the lock. Release it first, or use another session.",
    ],
    [
      ["lockLost"],
      "The lock, or the place in its queue, is gone, and another holder may have run. Check the work's effects before you lock again.",
    ],
    [
      ["lockSessionExpired"],
      "The session expired while it waited. Open another one, and lock again.",
    ],
    [
      ["electionNotLeader"],
      "This candidate doesn't lead. Stop the leader's work, and campaign again.",
    ],
    [["electionNoLeader"], "Nobody leads. Campaign, or observe the election until somebody does."],
    [
      ["electionLeaderMissing"],
      "The request names no leader. Pass the one that the campaign returned.",
    ],
    [
      ["noServiceEndpoint"],
      "No instance of the service is registered. Start one, or try again later.",
    ],
    [
      ["jobLost"],
      "This worker no longer holds the job, and another one may run it. Stop the handler.",
    ],
    [["jobTimedOut"], "The handler has reached its time limit. Split the job, or raise the limit."],
  ],
  "Collections and functions": [
    [
      ["notUnique"],
      "Another record has this key in a unique index. The `UniqueError` names it. Choose another value.",
    ],
    [
      ["indexNotReady"],
      "The index is still to be built. Try again. If this lasts, start `runJobs` or call `build()`.",
    ],
    [
      ["indexMismatch"],
      "The store's indexes differ from this program's. Reload the page, or run the release that is deployed. Outside `defineFunctions`, call `build()`.",
    ],
    [["indexMissing"], "The index was dropped, or never built. Call `build()`."],
    [
      ["catalogDamaged"],
      "The collection's list of indexes can't be read. Repair it as the message says.",
    ],
    [
      ["notDeclared"],
      "The store has no function or collection of this name. Add it to `defineFunctions`, and deploy.",
    ],
    [["functionTimedOut"], "The function has reached its time limit. Leave slow work to a job."],
    [
      ["runTooLarge"],
      "The function needs too much memory or work. Process fewer keys in each call.",
    ],
  ],
  "The outbox": [
    [
      ["outboxFull"],
      "The outbox or the browser's storage is full. Discard refused writes, or wait for a connection.",
    ],
    [["outboxUnavailable"], "The outbox's database has failed. Try again, or reload the page."],
    [["outboxTooNew"], "A newer version of the app has written this outbox. Reload the page."],
    [
      ["outboxOfOtherCluster"],
      "The waiting writes are for another cluster, or this one was restored. Connect to that cluster, or discard them.",
    ],
    [["outboxWriteNotFound"], "The outbox no longer knows this write. Read its key instead."],
    [
      ["outboxWriteRefused"],
      "A queued write was not applied. Show its `current` entries to the user, and discard it.",
    ],
  ],
  "Connections and outages": [
    [
      ["unreachable"],
      "A server can't be reached, or the connection broke. Check `outcome`, and try again. If this lasts, check the endpoints.",
    ],
    [
      ["unexpectedResponse"],
      "The endpoint responded with an HTTP error. Check its URL, and any proxy in front of it.",
    ],
    [["wrongCluster"], "The endpoints belong to different clusters. Correct their list."],
    [["clusterIdMismatch"], "The request is for another cluster. Correct the endpoints."],
    [
      ["deadlineExceeded"],
      "The call has reached its timeout. Check `outcome` before you try again.",
    ],
    [
      ["canceled"],
      "The caller has cancelled the call. `outcome` says whether a write may have been applied.",
    ],
    [
      ["clientClosed"],
      "The client was closed, or `signIn` has ended the previous user's call. After `close`, connect another client.",
    ],
    [
      ["closed"],
      "The live view, lease, replica or outbox was closed. Open another one if you still need it.",
    ],
    [
      ["noLeader"],
      "The cluster has no leader. Try again. If this lasts, bring a majority of its members back.",
    ],
    [
      ["leaderChanged", "notPrimaryLessor", "stopped"],
      "The leader has changed, or the member is stopping. Check `outcome`, and try again.",
    ],
    [
      [
        "timeout",
        "timeoutDueToLeaderFail",
        "timeoutDueToConnectionLost",
        "timeoutWaitAppliedIndex",
      ],
      "The member gave up waiting for the cluster. Check `outcome`, and try again.",
    ],
    [
      ["notCapable", "unknownMethod", "invalidClientApiVersion"],
      "A member is too old for this request. Upgrade all members.",
    ],
    [
      ["misconfigured"],
      "A setting or a binding of the edge is wrong. Correct it as the message says, and deploy.",
    ],
    [
      ["internal"],
      "Something unexpected has failed. Check `outcome`, and look in the server's log.",
    ],
    [["corrupt"], "The members' data differs. Replace the damaged member, and disarm the alarm."],
    [
      ["storageDamaged"],
      "The member's storage is damaged. Replace the member, or restore a backup.",
    ],
  ],
  Authentication: [
    [["invalidAuthToken"], "The token is invalid or has expired. Get another one."],
    [
      ["tokenRefused"],
      "The edge or your token endpoint has refused the credentials. Have the user sign in again.",
    ],
    [
      ["tokenUnavailable"],
      "A token could not be fetched or verified. Try again, and check the service that the message names.",
    ],
    [
      ["permissionDenied"],
      "The caller lacks permission for these keys or this operation. Extend its token or its role.",
    ],
    [
      ["forbidden"],
      "The token doesn't cover this store, function or administrative call. Present one that does.",
    ],
    [
      ["authFailed", "noPasswordUser"],
      "The name or the password is wrong, or the user has no password. Check the credentials.",
    ],
    [["userEmpty"], "The call names no user. Sign in first."],
    [["authOldRevision"], "Users or roles changed during the call. Try again."],
    [["authNotEnabled"], "Authentication is off. Enable it, or connect without a user."],
    [
      ["rootUserNotExist", "rootRoleNotExist", "invalidAuthMgmt"],
      "Authentication needs the user `root` with the role `root`. Create both, and keep them.",
    ],
    [["userAlreadyExist", "roleAlreadyExist"], "The name is taken. Choose another one."],
    [
      ["userNotFound", "roleNotFound", "roleEmpty"],
      "No user or role has this name. Correct the name, or add it first.",
    ],
    [
      ["roleNotGranted", "permissionNotGranted"],
      "There is no such grant to revoke. List the user's roles, or the role's permissions.",
    ],
    [["permissionNotGiven"], "The grant names no permission. Add one."],
    [["passwordTooLong"], "The password has over 72 bytes. Choose a shorter one."],
    [
      ["tokenVerifyOnly"],
      "This member can't sign tokens. Give it the private key, or sign in at another member.",
    ],
  ],
  "Named stores": [
    [["storeNotFound"], "The store doesn't exist, or was deleted. Check its name, or create it."],
    [
      ["storeExists"],
      "The store exists with other options. Choose another name, or pass the same options.",
    ],
    [["storeNotReady"], "The store is being created, changed or deleted. Try again."],
    [
      ["storeReplaced"],
      "The store was deleted and created again. Connect again, and drop what you have read.",
    ],
    [
      ["storeChangeFailed"],
      "The store could not be created, forked or changed. Remove the cause that the message names.",
    ],
    [
      ["tooManyStores"],
      "The tenant has reached its limit of stores. Delete one, or raise the limit.",
    ],
  ],
  Membership: [
    [
      ["memberChangeRefused"],
      "The cluster doesn't allow this change of its members. The message says why.",
    ],
    [
      ["memberExist", "peerUrlExist"],
      "A member has this ID or peer URL. Remove that member, or use another URL.",
    ],
    [["memberBadUrls"], "The peer URLs are invalid. Give each a scheme, a host and a port."],
    [
      ["memberNotFound", "memberNotLearner", "badLeaderTransferee"],
      "No suitable member has this ID. Check it with `quorate member list`.",
    ],
    [
      ["memberNotEnoughStarted", "unhealthy"],
      "The change would endanger the majority. Bring the other members back first.",
    ],
    [["learnerNotReady"], "The learner is still catching up. Promote it later."],
    [
      ["tooManyLearners"],
      "The cluster has the most learners that it allows. Promote or remove one.",
    ],
    [
      ["notLeader", "notSupportedForLearner"],
      "This member can't serve the request. Send it to the leader.",
    ],
    [
      ["leaderTransferTimeout"],
      "The new leader didn't take over in time. Check its health, and try again.",
    ],
    [
      [
        "wrongDowngradeVersionFormat",
        "invalidDowngradeTargetVersion",
        "clusterVersionUnavailable",
        "downgradeInProcess",
        "noInflightDowngrade",
      ],
      "A rollback goes only to the release before, and only until the upgrade is final. Otherwise restore a snapshot with the older release.",
    ],
  ],
};
