/** A member's counting of calls, and its reports, which only root may read. */
import type { Interceptor } from "../interceptor.ts";
import type { ServiceContext } from "../service/context.ts";
import { RangeCaller, runCursor } from "../service/kv/range-reader.ts";
import type { ReportService } from "../services.ts";
import { CallMeter } from "./call-meter.ts";
import { metering } from "./metered-services.ts";
import { SpaceSurvey } from "./space-survey.ts";

export function memberActivity(context: ServiceContext): {
  readonly metering: Interceptor;
  readonly reports: ReportService;
} {
  const { host, config, access, state, turns } = context;
  const meter = new CallMeter({
    host,
    userOf: (call) => (access.isAuthEnabled ? (access.userNameOf(call) ?? "(unknown)") : undefined),
    slowMilliseconds: config.slowRequestMilliseconds ?? Infinity,
    logsKeys: config.logsSlowKeys === true,
    billsRows: host.sleep !== undefined,
  });
  return {
    metering: metering(meter),
    reports: {
      async activity(call) {
        await context.admit(call, "root");
        const member = config.memberId.toString(16);
        return { member, callsTotal: meter.callsTotal, ...meter.report() };
      },
      async space(call) {
        const caller = new RangeCaller(call);
        await context.admit(call, "root");
        return runCursor(new SpaceSurvey(state.backend), state, turns, caller);
      },
    },
  };
}
