// All views except the overview. They are loaded after the first view is on the screen.

import { App } from "./app.js";
import { Apps, GitSources, ImageUpdates } from "./apps.js";
import { BackedUpVolumes, BackupFiles } from "./backups.js";
import { Deploy } from "./deploy.js";
import { Edit } from "./edit.js";
import { Events } from "./events.js";
import { Files } from "./files.js";
import { Host } from "./host.js";
import { Hosts } from "./hosts.js";
import { People } from "./people.js";
import { Sites } from "./sites.js";
import { Storage } from "./storage.js";

/** For each section its list, and the view of one item. */
const VIEWS = new Map([
  ["apps", [Apps, App]],
  ["hosts", [Hosts, Host]],
  ["deploy", [Deploy, Edit]],
  ["updates", [ImageUpdates]],
  ["git", [GitSources]],
  ["sites", [Sites]],
  ["storage", [Storage, Files]],
  ["backups", [BackedUpVolumes, BackupFiles]],
  ["people", [People]],
  ["events", [Events]],
]);

/** Returns the view of a route, if there is one. */
export const choose = ({ section, name }) => VIEWS.get(section)?.[name ? 1 : 0];
