/** The methods of etcdserverpb.Maintenance, and of quoratepb.Maintenance. */
import {
  DowngradeRequest_DowngradeAction,
  Maintenance,
} from "../../api/gen/etcdserverpb/rpc_pb.js";
import { Maintenance as OwnMaintenance } from "../../api/gen/quoratepb/cluster_pb.js";
import type { Bytes } from "../../base/bytes.ts";
import { type MaintenanceService, type SnapshotPart } from "../services.ts";
import { ETCD_STORAGE_VERSION } from "../../api/versions.ts";
import { streaming, unary, type ResponseSink, type ProtoMethod } from "./method.ts";
import { pullStream } from "./pull-stream.ts";
import { alarmMessage, headerMessage, statusMessage } from "./replies.ts";
import { alarmChangeOf, clampToSafe } from "./requests.ts";

const { VALIDATE, ENABLE, CANCEL } = DowngradeRequest_DowngradeAction;
const DOWNGRADE_ACTIONS: Readonly<Record<number, "validate" | "enable" | "cancel">> = {
  [VALIDATE]: "validate",
  [ENABLE]: "enable",
  [CANCEL]: "cancel",
};

export function maintenanceMethods(
  maintenance: MaintenanceService,
): Readonly<Record<string, ProtoMethod>> {
  const { method } = Maintenance;
  return {
    Alarm: unary(method.alarm, (request, call) => maintenance.alarm(alarmChangeOf(request), call), {
      message: alarmMessage,
    }),
    Status: unary(method.status, (_request, call) => maintenance.status(call), {
      message: statusMessage,
    }),
    Defragment: unary(method.defragment, (_request, call) => maintenance.defragment(call), {
      message: () => ({}),
    }),
    Hash: unary(method.hash, (_request, call) => maintenance.hash(call), {
      message: ({ header, hash }) => ({ header: headerMessage(header), hash }),
    }),
    HashKV: unary(
      method.hashKV,
      ({ revision }, call) => maintenance.hashKv(clampToSafe(revision), call),
      {
        message: (response) => ({
          header: headerMessage(response.header),
          hash: response.hash,
          compactRevision: BigInt(response.compactRevision),
          hashRevision: BigInt(response.hashRevision),
        }),
      },
    ),
    Snapshot: streaming(
      "serverStream",
      method.snapshot,
      (sink: ResponseSink<SnapshotPart>, call) =>
        pullStream(sink, () => maintenance.snapshot(call)),
      {
        message: ({ bytes, remainingBytes }) => ({
          blob: bytes,
          remainingBytes: BigInt(remainingBytes),
          version: ETCD_STORAGE_VERSION,
        }),
      },
    ),
    // etcd's response has no header either.
    MoveLeader: unary(
      method.moveLeader,
      ({ targetID }, call) => maintenance.moveLeader(targetID, call),
      { message: () => ({}) },
    ),
    Downgrade: unary(
      method.downgrade,
      ({ action, version }, call) =>
        maintenance.downgrade({ action: DOWNGRADE_ACTIONS[action], version }, call),
      { message: ({ header, version }) => ({ header: headerMessage(header), version }) },
    ),
  };
}

export function ownMaintenanceMethods(
  maintenance: MaintenanceService,
): Readonly<Record<string, ProtoMethod>> {
  const { method } = OwnMaintenance;
  return {
    FinalizeUpgrade: unary(
      method.finalizeUpgrade,
      (_request, call) => maintenance.finalizeUpgrade(call),
      {
        message: ({ header, version }) => ({ header: headerMessage(header), version }),
      },
    ),
    Purge: unary(
      method.purge,
      ({ texts, index }, call) => maintenance.purge({ texts, index: Number(index) }, call),
      { message: ({ index, pending }) => ({ index: BigInt(index), pending }) },
    ),
    Salvage: streaming(
      "serverStream",
      method.salvage,
      (sink: ResponseSink<Bytes>, call) => pullStream(sink, () => maintenance.salvage(call)),
      { message: (blob) => ({ blob }) },
    ),
  };
}
