/** Adds the counting of calls to a member's services, and the reports, which only root may read. */
import { guardCalls } from "../repair/guarded-services.ts";
import type { ServiceContext } from "../service/context.ts";
import { RangeCaller, runCursor } from "../service/kv/range-reader.ts";
import type { CallContext, Services } from "../services.ts";
import { CallMeter } from "./call-meter.ts";
import { meteredKv, meteredLeases } from "./metered-services.ts";
import { SpaceSurvey } from "./space-survey.ts";

export function withActivity(services: Services, context: ServiceContext): Services {
  const { host, config, access, state, turns } = context;
  const read = guardCalls(context.storage, "none");
  const meter = new CallMeter({
    host,
    userOf: (call) => (access.isAuthEnabled ? (access.userNameOf(call) ?? "(unknown)") : undefined),
    slowMilliseconds: config.slowRequestMilliseconds ?? Infinity,
    logsKeys: config.logsSlowKeys === true,
    billsRows: host.sleep !== undefined,
  });
  return {
    ...services,
    get appliedIndex() {
      return services.appliedIndex;
    },
    kv: meteredKv(services.kv, meter),
    lease: meteredLeases(services.lease, meter),
    reports: {
      activity: read(async (call: CallContext) => {
        await context.admit(call, "root");
        const member = config.memberId.toString(16);
        return { member, callsTotal: meter.callsTotal, ...meter.report() };
      }),
      space: read(async (call: CallContext) => {
        const caller = new RangeCaller(call);
        await context.admit(call, "root");
        return runCursor(new SpaceSurvey(state.backend), state, turns, caller);
      }),
    },
  };
}
