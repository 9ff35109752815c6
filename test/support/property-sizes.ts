/** Runs before each unit test file. By itself fast-check stops at some ten items, whatever `maxLength` allows. */
import { configureGlobal } from "fast-check";

configureGlobal({ defaultSizeToMaxWhenMaxSpecified: true });
